package kafka

import (
	"net"

	"github.com/varve-io/varve/sdk/link"
)

// smallResponse is the size up to which a response fits one TLS record.
const smallResponse = 16 << 10

// sendInSteps writes parts to any connection, and calls advance whenever the client has accepted a step.
func sendInSteps(socket net.Conn, parts [][]byte, advance func()) error {
	if len(parts) == 1 && len(parts[0]) <= smallResponse {
		_, err := socket.Write(parts[0])
		return err
	}
	writer := link.NewWriter(socket)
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
