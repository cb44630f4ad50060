package kafka

import (
	"net"
	"slices"
)

// sendInSteps writes parts to any connection, and calls advance whenever the client has accepted a step.
func sendInSteps(socket net.Conn, parts [][]byte, advance func()) error {
	for _, part := range parts {
		for step := range slices.Chunk(part, transferStep) {
			if _, err := socket.Write(step); err != nil {
				return err
			}
			advance()
		}
	}
	return nil
}
