// Package job names the background jobs of a broker, and lets a test watch and pause them.
//
// A job calls [Begin] before each unit of work, while it holds no lock. A server's context has no
// [Gate] unless a test supplies one, and Begin then does nothing.
//
// The gate's mutex is never held during a call to other code.
package job
