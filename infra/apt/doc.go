// Package apt finds programs that tests and benchmarks need, and installs Debian's
// packages of those that are missing. It installs only where it runs as root and has
// apt-get; elsewhere it says what to install.
package apt
