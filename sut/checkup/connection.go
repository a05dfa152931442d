package checkup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

// quiet is how long a silence ends a list of answers whose number is not known.
const quiet = 250 * time.Millisecond

// Connection asks through a client connection: every server if the user belongs to the system
// account, else the streams of the user's own account.
type Connection struct {
	Conn    *nats.Conn
	Timeout time.Duration

	api string // the prefix of the JetStream API; "" for the usual one
}

func (c Connection) look(ctx context.Context, s *snapshot) error {
	all := map[string]map[string]answer{} // by server, then by endpoint
	for i, q := range questions {
		answers, err := c.askAll(ctx, q, len(all))
		if err != nil {
			return err
		}
		for id, a := range answers {
			if i == 0 {
				all[id] = map[string]answer{}
			}
			if all[id] != nil {
				all[id][q.endpoint] = a
			}
		}
		if len(all) == 0 {
			return c.lookAtAccount(ctx, s)
		}
	}
	for _, answers := range all {
		if n, err := readNode(answers); err == nil { // else it stopped in between
			s.add(n)
			s.Access, s.askedAll = serversAccess, true
		}
	}
	return nil
}

// askAll sends one question to all servers. It waits for want answers or, if want is 0, until every
// server that has a route to one that answered has answered too.
func (c Connection) askAll(ctx context.Context, q question, want int) (map[string]answer, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	inbox := c.Conn.NewRespInbox()
	sub, err := c.Conn.SubscribeSync(inbox)
	if err != nil {
		return nil, fmt.Errorf("ask the servers: %w", err)
	}
	defer func() { _ = sub.Unsubscribe() }() // the connection may be gone
	sent := time.Now()
	subject := "$SYS.REQ.SERVER.PING." + strings.ToUpper(q.endpoint)
	if err := c.Conn.PublishRequest(subject, inbox, []byte(q.body)); err != nil {
		return nil, fmt.Errorf("ask the servers: %w", err)
	}
	answers, known := map[string]answer{}, map[string]bool{}
	for len(answers) < want || want == 0 {
		msg, err := nextWithin(ctx, sub, quiet)
		switch {
		case errors.Is(err, nats.ErrNoResponders), errors.Is(c.Conn.LastError(), nats.ErrPermissionViolation):
			return nil, nil // nobody listens, or the user may not ask
		case err != nil && ctx.Err() != nil, err != nil && want == 0 && len(known) > 0 && len(answers) >= len(known):
			return answers, nil
		case errors.Is(err, context.DeadlineExceeded):
			continue
		case err != nil:
			return nil, fmt.Errorf("ask the servers: %w", err)
		}
		var envelope struct {
			Server DeployedNode    `json:"server"`
			Data   json.RawMessage `json:"data"`
		}
		if json.Unmarshal(msg.Data, &envelope) != nil {
			continue
		}
		answers[envelope.Server.ID] = answer{envelope.Data, sent, time.Now(), envelope.Server}
		known[envelope.Server.ID] = true
		var r struct {
			Routes []route `json:"routes"`
		}
		if want == 0 && json.Unmarshal(envelope.Data, &r) == nil {
			for _, r := range r.Routes {
				known[r.RemoteID] = true
			}
		}
	}
	return answers, nil
}

func nextWithin(ctx context.Context, sub *nats.Subscription, d time.Duration) (*nats.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	return sub.NextMsgWithContext(ctx)
}

// lookAtAccount reads what a server tells every client, and the streams of the user's account.
func (c Connection) lookAtAccount(ctx context.Context, s *snapshot) error {
	var n node
	n.ID, n.Name, n.Version = c.Conn.ConnectedServerId(), c.Conn.ConnectedServerName(), c.Conn.ConnectedServerVersion()
	n.Cluster.Name, n.Auth, n.TLS = c.Conn.ConnectedClusterName(), c.Conn.AuthRequired(), c.Conn.TLSRequired()
	if u, err := url.Parse(c.Conn.ConnectedUrl()); err == nil {
		n.Host = u.Hostname()
	}
	s.add(n)
	streams, err := c.streams(ctx)
	if err != nil {
		s.noStreams = err.Error()
		return nil //nolint:nilerr // the greeting is worth a report
	}
	if s.Access < accountAccess {
		s.Access, s.Streams = accountAccess, streams
	}
	return nil
}

// streams lists the streams of the account with their consumers, through read-only calls.
func (c Connection) streams(ctx context.Context) ([]stream, error) {
	var out []stream
	for {
		var page struct {
			Total   int          `json:"total"`
			Streams []streamInfo `json:"streams"`
			Missing []string     `json:"missing"` // their leaders did not answer
		}
		if err := c.call(ctx, "STREAM.LIST", len(out), &page); err != nil {
			return nil, err
		}
		for _, info := range page.Streams {
			var err error
			if info.Consumers, err = c.consumers(ctx, info.Config.Name); err != nil {
				return nil, err
			}
			out = append(out, stream{streamInfo: info})
		}
		if len(out) >= page.Total || len(page.Streams) == 0 {
			for _, name := range page.Missing {
				st := stream{}
				st.Config.Name, st.Group = name, &group{}
				out = append(out, st)
			}
			return out, nil
		}
	}
}

func (c Connection) consumers(ctx context.Context, stream string) ([]consumerInfo, error) {
	var out []consumerInfo
	for {
		var page struct {
			Total     int            `json:"total"`
			Consumers []consumerInfo `json:"consumers"`
		}
		if err := c.call(ctx, "CONSUMER.LIST."+stream, len(out), &page); err != nil {
			return nil, err
		}
		if out = append(out, page.Consumers...); len(out) >= page.Total || len(page.Consumers) == 0 {
			return out, nil
		}
	}
}

// call asks the JetStream API for one page of a list.
func (c Connection) call(ctx context.Context, subject string, offset int, page any) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	subject = cmp.Or(c.api, "$JS.API") + "." + subject
	msg, err := c.Conn.RequestWithContext(ctx, subject, fmt.Appendf(nil, `{"offset":%d}`, offset))
	if err != nil {
		return fmt.Errorf("call %s: %w", subject, err)
	}
	var failed struct {
		Error *struct {
			Description string `json:"description"`
		} `json:"error"`
	}
	if err := errors.Join(json.Unmarshal(msg.Data, &failed), json.Unmarshal(msg.Data, page)); err != nil {
		return fmt.Errorf("call %s: %w", subject, err)
	}
	if failed.Error != nil {
		return fmt.Errorf("call %s: %s", subject, failed.Error.Description)
	}
	return nil
}
