package ecosystem_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// dial connects the control API's client to one node, as the admin.
func (b *bus) dial(t *testing.T, node int) *control.Client {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	defer cancel()
	c, err := control.Dial(ctx, client.Options{Servers: b.servers(node)[:1], SeedFile: b.adminFile, CAFile: b.caFile})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// callAPI asks until every node has answered once: only then do all of them count requests.
// Whichever node is near answers.
func (b *bus) callAPI(t *testing.T) {
	t.Helper()
	answered := map[string]bool{}
	for i := range b.Nodes() {
		c := b.dial(t, i)
		await(t, "an answer of another node", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), bound)
			defer cancel()
			s, err := c.Status(ctx)
			if err != nil {
				t.Fatal(err)
			}
			answered[s.Node] = true
			return len(answered) > i
		})
	}
}

// mirror creates a stream and its mirror, unless they exist.
func (b *bus) mirror(t *testing.T) {
	t.Helper()
	c := b.dial(t, 0)
	for _, config := range []string{`{"name": "MIRRORED", "num_replicas": 1}`,
		`{"name": "MIRROR", "num_replicas": 1, "mirror": {"name": "MIRRORED"}}`} {
		name := strings.Split(config, `"`)[3]
		createStream(t, c, name, config)
	}
}

// createStream asks until it is told that the stream exists, and logs each other answer. nats-server
// drops a request without a word while the meta group changes its leader, as it may just after frozen
// nodes woke up. So no single request may use up the whole wait.
func createStream(t *testing.T, c *control.Client, name, config string) {
	t.Helper()
	const answerLimit = 5 * time.Second // as in nats.go
	last := ""
	await(t, "stream "+name, func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), answerLimit)
		defer cancel()
		m, err := c.Request(ctx, "$JS.API.STREAM.CREATE."+name, []byte(config))
		answer := fmt.Sprint("no answer: ", err)
		if err == nil {
			if answer = string(m.Data); !strings.Contains(answer, `"error"`) {
				return true
			}
		}
		if answer != last {
			t.Logf("create the stream %s: %s", name, answer)
		}
		last = answer
		return false
	})
}
