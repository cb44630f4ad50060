// Package example holds a runnable example of package sdk for each task. Its tests run them against
// a real server. They are not in package sdk, because "go mod tidy" would then make every
// application download the server's dependencies.
//
// Applications do not need this package; they use package sdk.
package example
