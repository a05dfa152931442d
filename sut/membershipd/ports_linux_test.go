//go:build long

package membershipd_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sys/unix"

	"github.com/unibus/unibus/sut/membershipd"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func TestStoreKeepsItsDescriptors(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster")
	}
	t.Parallel()
	const limit = 192
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c := newTestCluster(t)
	n1 := &c.configs[0]
	n1.LeafnodeListen = freeAddress(t)
	pid := c.start(t, 0).cmd.Process.Pid
	c.untilHTTP(t, 0, "/livez", http.StatusOK, "")
	check(unix.Prlimit(pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: limit, Max: limit}, nil))
	c.start(t, 1)
	c.start(t, 2)
	c.converge(t, testShape, 0, 1, 2)

	var crowd []net.Conn
	call := func(address, greeting string) (answer string) {
		conn, err := net.Dial("tcp", address)
		check(err)
		crowd = append(crowd, conn)
		_ = conn.SetDeadline(time.Now().Add(servertest.WaitTimeout))
		_, _ = io.WriteString(conn, greeting)
		buffer := make([]byte, 100)
		n, err := conn.Read(buffer)
		if os.IsTimeout(err) {
			t.Fatalf("%s neither answers nor refuses", address)
		}
		return string(buffer[:n])
	}
	// Each port closes connections before the descriptors run out. The first ones stay, so all others are near that.
	const get = "GET / HTTP/1.1\r\nHost: n1\r\n\r\n"
	for _, port := range [][2]string{{n1.MonitorListen, get}, {n1.HTTPListen, get}, {n1.LeafnodeListen},
		{n1.ClusterListen, "PING\r\n"}} {
		for call(port[0], port[1]) != "" {
			if open, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid)); len(open) > limit-4 || len(crowd) > 4*limit {
				t.Fatalf("%s takes connections with %d open files", port[0], len(open))
			}
			if port[0] == n1.ClusterListen { // it keeps no connection without a login
				call(n1.HTTPListen, get)
			}
		}
	}
	hears := func() bool { return strings.Contains(call(n1.ClientListen, ""), "open files") }
	if !servertest.Eventually(hears) {
		t.Error("a client is not told why it is refused")
	}
	for _, conn := range crowd {
		check(conn.Close())
	}
	if !servertest.Eventually(func() bool { return call(n1.LeafnodeListen, "") != "" }) {
		t.Error("a port stays closed")
	}

	key, err := c.admin.PublicKey()
	check(err)
	nc, err := servertest.Dial(c.configs[1].ClientListen, nats.Nkey(key, c.admin.Sign))
	check(err)
	defer nc.Close()
	js := membershipd.NewPatientJetStream(t, nc)
	for i := 0; err == nil && i < limit; i++ {
		_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: fmt.Sprint("S", i), Replicas: testShape})
	}
	if err == nil || !strings.Contains(err.Error(), "n1 is near its limit of open files") {
		t.Fatalf("the last stream: %v", err)
	}
	c.untilHTTP(t, 0, "/readyz", http.StatusOK, "")
}
