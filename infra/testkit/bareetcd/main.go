// Command bareetcd runs the embedded etcd as a lone broker does, and nothing else. Its
// memory is what `make compare` subtracts from an idle broker's.
//
//	usage: bareetcd DIR
//
// It prints "ready", and runs until its standard input ends.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"

	"github.com/varve-io/varve/meta/etcdkv"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: bareetcd DIR")
	}
	store, err := etcdkv.Open(context.Background(), etcdkv.Options{Dir: os.Args[1], SegmentBytes: 2 << 20})
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()
	fmt.Println("ready")
	_, _ = io.Copy(io.Discard, os.Stdin) // an error ends it as well
}
