package main

import (
	"io"
	"log"
	"net"
)

// greet listens on port, and sends text to each client before closing the connection. It logs a line once it is
// listening; the harness waits for that line.
func greet(port, text string) error {
	l, err := net.Listen("tcp", ":"+port)
	if err != nil {
		return err
	}
	log.Print("listening")
	for {
		conn, err := l.Accept()
		if err != nil {
			return err
		}
		_, _ = io.WriteString(conn, text) // the client detects a missing greeting
		_ = conn.Close()
	}
}
