package runner

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// timer sleeps for short times, precisely and without spinning. An idle Go program waits
// for its timers in whole milliseconds, which is more than the latencies to be measured; a
// timerfd wakes its poller at once. A busy one seldom polls, but then its own timers are on
// time. So both are set. The zero value has only Go's.
type timer struct {
	fd    int
	file  *os.File
	ticks [8]byte
}

// sharpen gets the timerfd. If there is none to be had, the send lag shows it.
func (t *timer) sharpen() {
	if fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC); err == nil {
		t.fd, t.file = fd, os.NewFile(uintptr(fd), "timerfd")
	}
}

func (t *timer) sleep(d time.Duration) {
	if t.file == nil || d <= 0 || t.file.SetReadDeadline(time.Now().Add(d)) != nil {
		time.Sleep(d)
		return
	}
	_ = unix.TimerfdSettime(t.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}, nil) // else the deadline wakes us
	_, _ = t.file.Read(t.ticks[:])                                                                // either way the time is up
}

func (t *timer) close() {
	if t.file != nil {
		t.file.Close()
	}
}
