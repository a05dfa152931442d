package client_test

import (
	"bufio"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/client"
)

// tricklingNode is slow at the login, sends a byte of one message in each of so many seconds, and then freezes.
type tricklingNode int

func (seconds tricklingNode) Dial(_, _ string) (net.Conn, error) {
	near, far := net.Pipe()
	go func() {
		_, _ = io.WriteString(far, `INFO {"max_payload":1024,"nonce":"abc"}`+"\r\n")
		_, _ = bufio.NewReader(far).ReadString('\n')
		go io.Copy(io.Discard, far) //nolint:errcheck // the client closes it
		<-time.After(3 * time.Second)
		_, _ = io.WriteString(far, "PONG\r\nMSG a 1 1000\r\n")
		for range seconds {
			<-time.After(time.Second)
			_, _ = io.WriteString(far, "x")
		}
	}()
	return near, nil
}

func TestOnlySilenceEndsAConnection(t *testing.T) {
	for _, node := range []tricklingNode{0, 60} {
		synctest.Test(t, func(t *testing.T) {
			closed := make(chan struct{})
			nc, err := client.Connect(t.Context(), client.Options{Servers: []string{"192.0.2.1"}, Key: newKey(t),
				NATS: []nats.Option{nats.SetCustomDialer(node), nats.Timeout(bound), nats.NoReconnect(),
					nats.ClosedHandler(func(*nats.Conn) { close(closed) })}})
			if err != nil {
				t.Fatal(err)
			}
			freeze := time.Now().Add(time.Duration(node) * time.Second)
			<-closed
			silent, err := time.Since(freeze), nc.LastError()
			if silent < 2*time.Second || silent > 2250*time.Millisecond || !errors.Is(err, nats.ErrStaleConnection) {
				t.Errorf("the connection ends %v after the last byte: %v", silent, err)
			}
		})
	}
}
