//go:build linux

package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: forget DIRECTORY BYTES")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Args[2], os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "forget:", err)
		os.Exit(1)
	}
}

func run(dir, bytes string, orders io.Reader, answers io.Writer) error {
	size, err := strconv.ParseInt(bytes, 10, 64)
	if err != nil {
		return err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	d := newDisk(dir, size)
	if err := d.mount(); err != nil {
		return err
	}
	fmt.Fprintln(answers, "ok")
	for lines := bufio.NewScanner(orders); lines.Scan(); {
		if err := d.obey(strings.Fields(lines.Text())); err != nil {
			fmt.Fprintln(answers, err)
		} else {
			fmt.Fprintln(answers, "ok")
		}
	}
	return d.unmount()
}
