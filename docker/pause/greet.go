package main

import (
	"io"
	"log"
	"net"
)

// greet writes a text to each connection. It logs a line when it listens.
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
		_, _ = io.WriteString(conn, text) // the client notices
		_ = conn.Close()
	}
}
