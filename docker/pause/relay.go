package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"github.com/hashicorp/yamux"
)

const acceptRetryDelay = 100 * time.Millisecond

// relay tunnels TCP connections between the container's networks and the harness. The harness is attached to the
// container's stdin and stdout, so the container needs no route to the host. Each connection is a yamux stream that
// begins with a header line:
//
//	to the harness:    PORT REMOTE-IP
//	from the harness:  HOST:PORT, which is answered with an empty line or an error
func relay(ports []string) error {
	config := yamux.DefaultConfig()
	// yamux closes the whole session if a keepalive ping goes unanswered, and fails a write after 10s by default. With
	// these settings, a harness that is merely slow does not lose its connections.
	config.EnableKeepAlive = false
	config.ConnectionWriteTimeout = time.Minute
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
		go forwardToHarness(l, port, session)
	}
	for {
		stream, err := session.Accept()
		if err != nil {
			return err
		}
		go dialForHarness(stream)
	}
}

// forwardToHarness opens a stream to the harness for each connection that l accepts, until l is closed.
func forwardToHarness(l net.Listener, port string, session *yamux.Session) {
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			// The relay may be out of file descriptors until other connections end. If it gave up, the port would stay
			// open but unserved, and the run would blame the application or the cluster.
			<-time.After(acceptRetryDelay)
			continue
		}
		stream, err := session.Open()
		if err != nil {
			_ = conn.Close()
			continue
		}
		ip, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
		_, _ = fmt.Fprintln(stream, port, ip) // if this fails, so does pipe
		go pipe(conn, stream)
	}
}

// dialForHarness connects a stream that the harness opened to the address in the stream's header line.
func dialForHarness(stream net.Conn) {
	// The buffer cannot swallow any payload, because the harness sends nothing more until it has our reply.
	addr, _ := bufio.NewReader(stream).ReadString('\n')
	conn, err := net.DialTimeout("tcp", strings.TrimSpace(addr), 5*time.Second)
	if err != nil {
		_, _ = fmt.Fprintln(stream, err)
		_ = stream.Close()
		return
	}
	_, _ = fmt.Fprintln(stream)
	pipe(conn, stream)
}

// pipe copies data in both directions. Closing a yamux stream is a half-close: the stream can still be read.
func pipe(conn, stream net.Conn) {
	go func() {
		_, _ = io.Copy(stream, conn)
		_ = stream.Close()
	}()
	_, _ = io.Copy(conn, stream)
	_, _ = io.Copy(io.Discard, stream) // drain the stream in case conn's peer has gone
	_ = conn.Close()
}
