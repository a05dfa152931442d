// Command pause owns the network and PID namespaces of a node, so that the daemon can restart with
// the same address. As PID 1 it reaps orphaned processes.
//
// 'pause relay PORT...' holds the place of a NATS service in a user's Compose project.
// 'pause greet PORT TEXT' lets the harness find out whether it reaches containers.
package main

import (
	"log"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == "relay" {
		log.Fatal(relay(os.Args[2:]))
	}
	if len(os.Args) == 4 && os.Args[1] == "greet" {
		log.Fatal(greet(os.Args[2], os.Args[3]))
	}
	sigs := make(chan os.Signal, 16)
	signal.Notify(sigs, syscall.SIGTERM, syscall.SIGINT, syscall.SIGCHLD)
	for s := range sigs {
		if s != syscall.SIGCHLD {
			return
		}
		for {
			if pid, err := syscall.Wait4(-1, nil, syscall.WNOHANG, nil); pid <= 0 || err != nil {
				break
			}
		}
	}
}
