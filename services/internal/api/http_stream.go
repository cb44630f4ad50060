package api

// HTTPRequestPrefix begins the request id in the row of a stream that was created over plain HTTP.
const HTTPRequestPrefix = "http-"
