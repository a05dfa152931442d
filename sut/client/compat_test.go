package client_test

import (
	"testing"

	"github.com/unibus/unibus/sut/client"
)

func TestConnectReturnsAConn(t *testing.T) {
	var program struct{ bus *client.Conn }
	var err error
	servers := []string{"nats://" + listen(t, nil).Addr().String()}
	if program.bus, err = client.Connect(t.Context(), client.Options{Servers: servers, Key: newKey(t)}); err != nil {
		t.Fatal(err)
	}
	defer program.bus.Close()
	if !program.bus.IsConnected() {
		t.Errorf("the connection is %v", program.bus.Status())
	}
}
