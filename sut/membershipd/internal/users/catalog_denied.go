package users

import (
	"context"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// This file finds out whether a stream may hold a subject that a role is denied. The stream's configuration is not
// enough to tell: a stream keeps its messages when an update removes their subject, their source or a subject
// transform, and when a move or a restore puts a prefix before its subjects.

// deniedCatalog implements firewall.Catalog for a client with denied subjects.
type deniedCatalog struct {
	*catalog

	denied []string
}

// Holds implements firewall.Catalog. It returns the subjects that the stream accepts, and the denied subjects of which
// it still stores a message.
func (c deniedCatalog) Holds(stream string) ([]string, error) {
	accepted, err := c.accepts(stream)
	if err != nil {
		return nil, err
	}
	holds := slices.Clone(accepted)
	for _, denied := range c.denied {
		if slices.ContainsFunc(accepted, func(s string) bool { return server.SubjectsCollide(s, denied) }) {
			continue
		}
		// Two spaces keep the key apart from those of Delivers.
		stored, err := c.lookup(stream+"  "+denied, func(ctx context.Context, js streams.Client) ([]string, error) {
			const firstSeq = 1
			m, err := js.Next(ctx, stream, firstSeq, denied)
			if m.Seq == 0 {
				return nil, err
			}
			return []string{denied}, err
		})
		if err != nil {
			return nil, err
		}
		holds = append(holds, stored...)
	}
	return holds, nil
}

// watchStreams reacts when a stream that a role with denied subjects may read is created, restored or updated. The
// stream may hold a denied subject from then on, so the cached answers and the stream's consumers are checked again.
func (p *Cache) watchStreams(ctx context.Context, nc *nats.Conn) {
	changed := func(m *nats.Msg) {
		stream := m.Subject[strings.LastIndexByte(m.Subject, '.')+1:]
		if p.enforce && p.index.ReadWithDenials(stream) {
			p.catalog.forget()
			p.revoked.doubt([]string{stream})
		}
	}
	for _, advisory := range []string{server.JSAdvisoryStreamCreatedPre, server.JSAdvisoryStreamUpdatedPre,
		server.JSAdvisoryStreamRestoreCompletePre} {
		sub, err := nc.Subscribe(advisory+".*", changed)
		if err != nil {
			p.log.Warn("cannot follow the changes of streams", "error", err)
			return
		}
		context.AfterFunc(ctx, func() { _ = sub.Unsubscribe() }) // the connection is about to close
	}
}
