// Package varve is the load runner's driver for Varve. It uses the SDK as an application
// would, with its defaults, and the brokers' /metrics for what they count themselves.
//
// Applications do not need this package; they use package sdk.
package varve
