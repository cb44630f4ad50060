package cli

import "os"

// pipeState reports whether the reader of a pipe has closed it. The writer cannot see how many bytes wait in it.
func pipeState(pipe *os.File) (unread int64, closed bool) {
	_, err := pipe.Write(nil)
	return 0, err != nil
}
