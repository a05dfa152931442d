package main

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"github.com/hashicorp/yamux"
)

// relay carries connections between the container's networks and the harness, which is attached to its
// standard streams. So it needs no route to the host. Each connection begins with a line:
//
//	to the harness:    PORT REMOTE-IP
//	from the harness:  HOST:PORT, which is answered with an empty line or an error
func relay(ports []string) error {
	config := yamux.DefaultConfig()
	config.EnableKeepAlive, config.ConnectionWriteTimeout = false, time.Minute
	session, err := yamux.Server(struct {
		io.Reader
		io.WriteCloser
	}{os.Stdin, os.Stdout}, config)
	if err != nil {
		return err
	}
	for _, port := range ports {
		l, err := net.Listen("tcp", ":"+port)
		if err != nil {
			return err
		}
		go forward(l, port, session)
	}
	for {
		stream, err := session.Accept()
		if err != nil {
			return err
		}
		go dial(stream)
	}
}

func forward(l net.Listener, port string, session *yamux.Session) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		stream, err := session.Open()
		if err != nil {
			_ = conn.Close()
			continue
		}
		ip, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
		_, _ = fmt.Fprintln(stream, port, ip) // the copies fail too
		go join(conn, stream)
	}
}

func dial(stream net.Conn) {
	addr, _ := bufio.NewReader(stream).ReadString('\n') // nothing follows before the answer
	conn, err := net.DialTimeout("tcp", strings.TrimSpace(addr), 5*time.Second)
	if err != nil {
		_, _ = fmt.Fprintln(stream, err)
		_ = stream.Close()
		return
	}
	_, _ = fmt.Fprintln(stream)
	join(conn, stream)
}

// join copies both ways. Closing a stream ends only its writing.
func join(conn, stream net.Conn) {
	go func() {
		_, _ = io.Copy(stream, conn)
		_ = stream.Close()
	}()
	_, _ = io.Copy(conn, stream)
	_, _ = io.Copy(io.Discard, stream) // for a peer that is gone
	_ = conn.Close()
}
