package cli

import "net"

// consoleURL returns the URL at which a browser on this machine finds the console of a server.
func consoleURL(address string, tls bool) string {
	if host, port, err := net.SplitHostPort(address); err == nil && (host == "" || net.ParseIP(host).IsUnspecified()) {
		address = net.JoinHostPort("localhost", port)
	}
	if tls {
		return "https://" + address + "/"
	}
	return "http://" + address + "/"
}
