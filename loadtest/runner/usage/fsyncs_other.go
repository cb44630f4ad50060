//go:build !linux

package usage

import "errors"

type fsyncCounter []struct{}

func countFsyncs(int, string) (fsyncCounter, error) { return nil, errors.New("that takes Linux") }

func (fsyncCounter) read() (uint64, error) { return 0, nil }

func (fsyncCounter) close() {}
