package checkup

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/sync/semaphore"

	"github.com/unibus/unibus/sut/internal/release"
)

const (
	serverSubject = "$SYS.REQ.SERVER."

	// quiet is how long a silence ends a round of answers.
	quiet = 50 * time.Millisecond

	// An answer takes about this many bytes for a stream or a consumer.
	assetSize, assetSizeGzip = 1200, 120
	defaultMaxPending        = 64 << 20
)

// meetAll finds the servers through the system account. Each names its neighbours, so it waits for
// those, however far they are, and for no others.
func (c Connection) meetAll(ctx context.Context) (nodes []node, err error) {
	call, err := c.broadcast(ctx, question{endpoint: "varz"}.message("PING"))
	if err != nil {
		return nil, err
	}
	defer call.close()
	sys := &system{conn: c, maxPending: defaultMaxPending}
	var mu sync.Mutex
	var failed error
	for err == nil && (moreToCome(nodes) || call.pending()) {
		var servers []DeployedNode
		servers, err = call.round(ctx, quiet)
		each(ctx, servers, func(server *DeployedNode) {
			n, err := meet(ctx, sys.asker(*server))
			mu.Lock()
			defer mu.Unlock()
			if failed = cmp.Or(failed, err); err == nil { // else its neighbours name it
				nodes = append(nodes, n)
			}
		})
	}
	for i := range nodes {
		if nodes[i].MaxPending > 0 {
			sys.maxPending = min(sys.maxPending, nodes[i].MaxPending)
		}
	}
	sys.room = semaphore.NewWeighted(sys.maxPending)
	return nodes, cmp.Or(failed, err)
}

// moreToCome reports whether the nodes name another server, or may have failed to.
func moreToCome(nodes []node) bool {
	return len(nodes) == 0 || len(silentNeighbours(nodes, true)) > 0 ||
		slices.ContainsFunc(nodes, func(n node) bool { return len(n.Untold) > 0 })
}

// message puts a question to the server with an ID, or to all with "PING".
func (q question) message(to string) *nats.Msg {
	return &nats.Msg{Subject: serverSubject + to + "." + strings.ToUpper(q.endpoint), Data: []byte(q.body)}
}

// system asks servers through the system account. A server drops a client or a route that has more
// than max_pending waiting for it, so all large answers that are under way must fit into that.
type system struct {
	conn       Connection
	maxPending int64
	room       *semaphore.Weighted
}

func (sys *system) asker(server DeployedNode) asker {
	compresses := sys.conn.Conn.HeadersSupported() && release.AtLeast(server.Version, "v2.9.25")
	return func(ctx context.Context, q question, c cost, read func(*json.Decoder) error) error {
		m := q.message(server.ID)
		if c.listed {
			need := int64(c.assets) * assetSize
			if compresses {
				need, m.Header = int64(c.assets)*assetSizeGzip, nats.Header{"Accept-Encoding": {"gzip"}}
			}
			if need > sys.maxPending {
				return fmt.Errorf("not asked, since about %s would exceed max_pending; use --monitor", size(uint64(need)))
			}
			if err := sys.room.Acquire(ctx, need); err != nil {
				return err
			}
			defer sys.room.Release(need)
		}
		answer, err := sys.conn.request(ctx, m, c.patience())
		if outOfReach(err) {
			m.Subject = q.message("PING").Subject
			answer, err = sys.askByName(ctx, server, m, c.patience())
		}
		if err == nil {
			_, err = openEnvelope(answer, read)
		}
		return err
	}
}

// askByName serves users who may only ask all servers. The filter also matches longer names in older
// releases.
func (sys *system) askByName(
	ctx context.Context, server DeployedNode, m *nats.Msg, patience time.Duration,
) (answer *nats.Msg, err error) {
	options := map[string]any{"server_name": server.Name, "exact_match": true}
	if err = json.Unmarshal([]byte(cmp.Or(string(m.Data), "{}")), &options); err != nil {
		return nil, err
	}
	if m.Data, err = json.Marshal(options); err != nil {
		return nil, err
	}
	call, err := sys.conn.broadcast(ctx, m)
	if err != nil {
		return nil, err
	}
	defer call.close()
	for {
		if answer, err = call.next(ctx, patience); err != nil || sender(answer).ID == server.ID {
			return answer, err
		}
	}
}

// openEnvelope hands the data of an answer to read.
func openEnvelope(m *nats.Msg, read func(*json.Decoder) error) (from DeployedNode, err error) {
	var r io.Reader = bytes.NewReader(m.Data)
	if m.Header.Get("Content-Encoding") == "gzip" {
		if r, err = gzip.NewReader(r); err != nil {
			return from, err
		}
	}
	var envelope struct {
		Server DeployedNode `json:"server"`
		Error  *apiError    `json:"error"`
	}
	d, empty := json.NewDecoder(r), errors.New("the answer is empty")
	err = readObject(d, &envelope, "data", func() error {
		empty = nil
		return read(d)
	})
	if envelope.Error != nil {
		err = envelope.Error
	}
	return envelope.Server, cmp.Or(err, empty)
}

// sender has no ID if the answer is not that of a server.
func sender(m *nats.Msg) DeployedNode {
	from, _ := openEnvelope(m, into(&struct{}{})) // a refusal is signed too
	return from
}

// broadcast is a request that many servers answer.
type broadcast struct {
	conn    Connection
	subject string
	answers *nats.Subscription
}

func (c Connection) broadcast(ctx context.Context, m *nats.Msg) (b broadcast, err error) {
	ctx, done := c.await(ctx, m.Subject, 0)
	defer done()
	if ctx.Err() != nil { // the server logs each denial, and one is enough
		return b, context.Cause(ctx)
	}
	b.conn, b.subject, m.Reply = c, m.Subject, c.Conn.NewInbox()+".all"
	if b.answers, err = c.Conn.SubscribeSync(m.Reply); err != nil {
		return b, err
	}
	if err = c.Conn.PublishMsg(m); err != nil {
		b.close()
	}
	return b, err
}

func (b broadcast) close() { _ = b.answers.Unsubscribe() } // the connection may be gone

func (b broadcast) pending() bool {
	n, _, err := b.answers.Pending()
	return err == nil && n > 0
}

func (b broadcast) next(ctx context.Context, patience time.Duration) (*nats.Msg, error) {
	ctx, done := b.conn.await(ctx, b.subject, patience)
	defer done()
	m, err := b.answers.NextMsgWithContext(ctx)
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	return m, nil
}

// round waits for an answer, and takes those that follow it without a longer pause.
func (b broadcast) round(ctx context.Context, pause time.Duration) (servers []DeployedNode, err error) {
	m, err := b.next(ctx, 0)
	if err != nil {
		return nil, err
	}
	for ; err == nil; m, err = b.answers.NextMsg(pause) {
		if from := sender(m); from.ID != "" {
			servers = append(servers, from)
		}
	}
	return servers, nil
}
