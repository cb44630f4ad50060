// Package console serves the web console: static files that are embedded in the binary.
//
// The files hold no data and need no token. The page calls the public Connect API with JSON like
// any other client, so the server authorizes each call as usual.
//
// The folder assets is served as it is, without a build step. app.js is the shell, lib has the
// shared modules, and pages has the modules that app.js names for each entry of the navigation.
// All text enters the document through lib/dom.js, as text nodes. The content security policy
// forbids inline code and every conversion of a string to markup.
//
// The package has no mutable state and no locks.
package console
