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

	"github.com/unibus/unibus/sut/base/release"
)

// This file queries the monitoring endpoints through the system account. A request to
// $SYS.REQ.SERVER.<id>.<ENDPOINT> reaches one server, and a request with PING in place of the ID
// reaches all of them. Each response is wrapped in an envelope that identifies its sender.
//
// A request times out when the connection has been idle for Connection.Timeout, plus an extra time for expensive
// requests.

const (
	serverSubjectPrefix = "$SYS.REQ.SERVER."

	// batchGap is the pause that ends a batch of responses during discovery.
	batchGap = 50 * time.Millisecond

	// The approximate size of one stream or consumer in a jsz response, without and with compression.
	bytesPerAsset, bytesPerAssetGzip = 1200, 120
	defaultMaxPending                = 64 << 20
)

// discoverServers finds the servers through the system account. The number of responses to a
// broadcast is not known in advance, but each server names its neighbours. Discovery therefore
// continues until every named server has responded or the request times out, so a distant server is
// waited for and a healthy cluster incurs no timeout.
func (c Connection) discoverServers(ctx context.Context) (nodes []node, err error) {
	ping, err := c.broadcast(ctx, monitorRequest{endpoint: "varz"}.message("PING"))
	if err != nil {
		return nil, err
	}
	defer ping.close()
	sys := &systemClient{conn: c, maxPending: defaultMaxPending}
	var mu sync.Mutex
	var firstErr error
	for err == nil && (expectMoreServers(nodes) || ping.hasQueued()) {
		var servers []DeployedNode // only their identities; readNode fetches the monitoring data
		servers, err = ping.nextBatch(ctx, batchGap)
		inParallel(ctx, servers, func(server *DeployedNode) {
			n, err := readNode(ctx, sys.sendTo(*server))
			mu.Lock()
			defer mu.Unlock()
			firstErr = cmp.Or(firstErr, err)
			if err == nil { // otherwise its neighbours reveal it as silent
				nodes = append(nodes, n)
			}
		})
	}
	for i := range nodes {
		if nodes[i].MaxPending > 0 {
			sys.maxPending = min(sys.maxPending, nodes[i].MaxPending)
		}
	}
	sys.pendingBytes = semaphore.NewWeighted(sys.maxPending)
	return nodes, cmp.Or(firstErr, err)
}

// expectMoreServers reports whether discovery should continue: no server has responded, a neighbour
// is still silent, or a failed request may have hidden a neighbour.
func expectMoreServers(nodes []node) bool {
	const askedAll = true // the request was a broadcast
	return len(nodes) == 0 || len(silentNeighbours(nodes, askedAll)) > 0 ||
		slices.ContainsFunc(nodes, func(n node) bool { return len(n.Failed) > 0 })
}

// message returns the system API request for the server whose ID is to, or for all servers if to is
// "PING".
func (q monitorRequest) message(to string) *nats.Msg {
	return &nats.Msg{Subject: serverSubjectPrefix + to + "." + strings.ToUpper(q.endpoint), Data: []byte(q.body)}
}

// systemClient sends monitoring requests through the system account. A server disconnects a client
// or route that has more than max_pending bytes queued, so the large responses that are in flight
// must fit within that limit together.
type systemClient struct {
	conn         Connection
	maxPending   int64               // the lowest max_pending of all servers, at most the default
	pendingBytes *semaphore.Weighted // of size maxPending; set when discovery ends
}

// sendTo returns a function that sends a monitoring request to one server, and passes the response to read.
func (sys *systemClient) sendTo(server DeployedNode) sendFunc {
	compresses := sys.conn.Conn.HeadersSupported() && release.AtLeast(server.Version, "v2.9.25")
	return func(ctx context.Context, query monitorRequest, cost requestCost, read func(*json.Decoder) error) error {
		m := query.message(server.ID)
		if cost.inResponse { // the response describes each of cost.assets streams and consumers
			responseSize := int64(cost.assets) * bytesPerAsset
			if compresses {
				responseSize = int64(cost.assets) * bytesPerAssetGzip
				m.Header = nats.Header{"Accept-Encoding": {"gzip"}}
			}
			if responseSize > sys.maxPending {
				return fmt.Errorf("request not sent, because a response of about %s would exceed max_pending; use --monitor",
					size(uint64(responseSize)))
			}
			if err := sys.pendingBytes.Acquire(ctx, responseSize); err != nil {
				return err
			}
			defer sys.pendingBytes.Release(responseSize)
		}
		answer, err := sys.conn.request(ctx, m, cost.extraTimeout())
		if isLackOfAccess(err) { // denied, or no responders
			m.Subject = query.message("PING").Subject
			answer, err = sys.requestByName(ctx, server, m, cost.extraTimeout())
		}
		if err == nil {
			_, err = decodeEnvelope(answer, read)
		}
		return err
	}
}

// requestByName broadcasts m with a filter on the server's name, for users who may publish only to
// the PING subjects. In older releases the filter also matches longer names, so responses from
// other servers are discarded.
func (sys *systemClient) requestByName(
	ctx context.Context, server DeployedNode, m *nats.Msg, extraTimeout time.Duration,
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
		if answer, err = call.next(ctx, extraTimeout); err != nil || sender(answer).ID == server.ID {
			return answer, err
		}
	}
}

// decodeEnvelope decompresses a system API response if necessary, passes its data to read, and
// returns its sender. An error in the envelope takes precedence over other errors.
func decodeEnvelope(m *nats.Msg, read func(*json.Decoder) error) (from DeployedNode, err error) {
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
	d := json.NewDecoder(r)
	errEmpty := errors.New("the response is empty")
	err = readObject(d, &envelope, "data", func() error {
		errEmpty = nil
		return read(d)
	})
	if envelope.Error != nil {
		err = envelope.Error
	}
	return envelope.Server, cmp.Or(err, errEmpty)
}

// sender returns the server that sent m. Its ID is empty if m is not a system API response.
func sender(m *nats.Msg) DeployedNode {
	from, _ := decodeEnvelope(m, decodeInto(&struct{}{})) // an error response also names its sender
	return from
}

// broadcast is a pending request that any number of servers may respond to.
type broadcast struct {
	conn    Connection
	subject string
	answers *nats.Subscription
}

// broadcast publishes m and subscribes to the responses. Unless it fails, the caller must close the
// result.
func (c Connection) broadcast(ctx context.Context, m *nats.Msg) (b broadcast, err error) {
	// await returns a context that ends at the timeout, or when the server denies the subject.
	ctx, done := c.await(ctx, m.Subject, 0 /* extra timeout */)
	defer done()
	if ctx.Err() != nil { // do not repeat a denied request, because the server logs every denial
		return b, context.Cause(ctx)
	}
	b = broadcast{conn: c, subject: m.Subject}
	m.Reply = c.Conn.NewInbox() + ".all"
	if b.answers, err = c.Conn.SubscribeSync(m.Reply); err != nil {
		return b, err
	}
	if err = c.Conn.PublishMsg(m); err != nil {
		b.close()
	}
	return b, err
}

func (b broadcast) close() { _ = b.answers.Unsubscribe() } // the connection may be closed

func (b broadcast) hasQueued() bool {
	n, _, err := b.answers.Pending()
	return err == nil && n > 0
}

func (b broadcast) next(ctx context.Context, extraTimeout time.Duration) (*nats.Msg, error) {
	ctx, done := b.conn.await(ctx, b.subject, extraTimeout)
	defer done()
	m, err := b.answers.NextMsgWithContext(ctx)
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	return m, nil
}

// nextBatch waits for a response, then collects further responses until none arrives for pause. It
// returns their senders.
func (b broadcast) nextBatch(ctx context.Context, pause time.Duration) (servers []DeployedNode, err error) {
	m, err := b.next(ctx, 0 /* extra timeout */)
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
