package kafka

import (
	"crypto/tls"
	"net"

	"github.com/varve-io/varve/sdk/link"
)

// isSmall reports whether a response is one part that fits a TLS record.
func isSmall(parts [][]byte) bool { return len(parts) == 1 && len(parts[0]) <= 16<<10 }

// scratchSize returns the memory that sending a response needs beside its parts.
func scratchSize(socket net.Conn, parts [][]byte) int {
	if _, secure := socket.(*tls.Conn); !secure || isSmall(parts) {
		return 0
	}
	return link.WriterMemory
}

// sendInSteps writes parts to any connection, and calls advance whenever the client has accepted a step.
func sendInSteps(socket net.Conn, parts [][]byte, scratch []byte, advance func()) error {
	if isSmall(parts) {
		_, err := socket.Write(parts[0])
		return err
	}
	writer := link.NewWriter(socket, scratch)
	var step [][]byte
	for len(parts) > 0 {
		step, parts = cutStep(step[:0], parts)
		if err := writer.WriteBuffers(step); err != nil {
			return err
		}
		advance()
	}
	return nil
}

// cutStep moves up to [transferStep] bytes from the front of parts to the end of step.
func cutStep(step, parts [][]byte) (longer, rest [][]byte) {
	for space := transferStep; len(parts) > 0; parts = parts[1:] {
		if len(parts[0]) > space {
			step = append(step, parts[0][:space])
			parts[0] = parts[0][space:]
			break
		}
		step = append(step, parts[0])
		space -= len(parts[0])
	}
	return step, parts
}
