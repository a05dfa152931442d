package app

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/internal/app/drive"
)

// echoStack fails with the address that it should dial.
type echoStack struct{ Stack }

func (echoStack) Dial(_ context.Context, addr string) (net.Conn, error) { return nil, errors.New(addr) }

func guestWith(d drive.Spec) *Runner {
	d.Name = "drive"
	return &Runner{stack: echoStack{}, Config: Config{Drive: []drive.Spec{d}, Compose: &Compose{Outside: true,
		Project: struct{ Project }{}, Hosts: map[string]string{"shop": "api"}, Published: []Port{{"api", "8080", "80"}}}}}
}

func TestDriverReachesTheCopy(t *testing.T) {
	for _, host := range []string{"shop:8080", "SHOP.:8080", "localhost", "LocalHost.", "a.localhost", "127.0.0.2:80",
		"[::1]", "0.0.0.0", "[::ffff:127.0.0.1]"} {
		g := guestWith(drive.Spec{HTTP: "POST http://" + host + "/orders"})
		if err := g.checkEntries(map[string]bool{}); err != nil {
			t.Fatal(err)
		}
		if _, to := g.dialer(g.Drive[0])(t.Context(), "tcp", g.Drive[0].Address()); fmt.Sprint(to) != "api:8080" {
			t.Errorf("%s leads to %v", host, to)
		}
	}
}

func TestDriverLeavesTheCopyOnlyIfAsked(t *testing.T) {
	t.Setenv("OWN", "localhost:81")
	for _, host := range []string{"localhost:81", "${OWN}", "shop@localhost:81", "[::]:81", ":81", "127.1", "2130706433",
		"host.docker.internal", "laptop", "192.0.2.1"} {
		for _, outside := range []bool{false, true} {
			err := guestWith(drive.Spec{HTTP: "http://" + host, Outside: outside}).checkEntries(map[string]bool{})
			if (err == nil) != outside || err != nil && !strings.Contains(err.Error(), "http://api:8080") {
				t.Errorf("%s, outside %t: %v", host, outside, err)
			}
		}
	}
}

func TestPortOfAProgramMustBeVacant(t *testing.T) {
	own, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close() //nolint:errcheck // it accepts nothing
	g := guestWith(drive.Spec{HTTP: "http://" + own.Addr().String()})
	g.Specs = []Spec{{Name: "shop", Run: "./shop"}}
	if err := g.checkEntries(map[string]bool{}); err != nil {
		t.Error(err)
	}
	if g.checkPortsFree(t.Context()) == nil {
		t.Error("the user's server is taken for the test's program")
	}
}
