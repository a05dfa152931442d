package checkup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"
)

// Source is a way to ask servers. See [Monitor] and [Connection]. Sources combine: what two of them
// see counts once.
type Source interface {
	// look adds the servers or the account that the source reaches. It returns an error if no
	// server answered.
	look(ctx context.Context, s *snapshot) error
}

// look asks all sources.
func look(ctx context.Context, sources []Source) (*snapshot, error) {
	s := &snapshot{}
	return s, s.take(ctx, sources)
}

// take fills an empty snapshot.
func (s *snapshot) take(ctx context.Context, sources []Source) error {
	s.At = time.Now()
	reportProgress(ctx, "finding the servers")
	errs := []error{ErrNoAnswer}
	for _, src := range sources {
		errs = append(errs, src.look(ctx, s))
	}
	if len(s.Nodes) == 0 && len(s.views) == 0 {
		return cmp.Or(context.Cause(ctx), errors.Join(errs...))
	}
	s.settle(ctx)
	return context.Cause(ctx)
}

// settle reads the streams of the servers and accounts that the sources have found.
func (s *snapshot) settle(ctx context.Context) {
	if s.Access == serversAccess {
		if !s.recorded {
			s.At = time.Now()
		}
		s.readServers(ctx)
		s.readLimits(ctx)
	}
	for _, v := range s.views {
		s.addAccountView(ctx, v)
	}
	slices.SortFunc(s.Streams, func(a, b stream) int {
		return cmp.Or(cmp.Compare(a.Realm, b.Realm), cmp.Compare(a.Account, b.Account),
			cmp.Compare(a.AccountID, b.AccountID), cmp.Compare(a.Config.Name, b.Config.Name))
	})
	s.views, s.index, s.SilentServers = nil, streamIndex{}, silentNeighbours(s.Nodes, s.askedAll)
}

// add adds a server that no other source has asked.
func (s *snapshot) add(n node) {
	at, known := slices.BinarySearchFunc(s.Nodes, n, func(a, b node) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	if !known {
		s.Nodes = slices.Insert(s.Nodes, at, n)
	}
}

// addRecorded adds a server from what it once answered, by endpoint.
//
//nolint:contextcheck // the answers are in memory
func (s *snapshot) addRecorded(endpoints map[string]json.RawMessage) error {
	replay := func(_ context.Context, q monitorRequest, _ requestCost, read func(*json.Decoder) error) error {
		if len(endpoints[q.endpoint]) == 0 {
			return errors.New("not in the archive")
		}
		return read(json.NewDecoder(bytes.NewReader(endpoints[q.endpoint])))
	}
	n, err := readNode(context.Background(), replay)
	if err != nil {
		return err
	}
	n.clockMin, n.clockMax = 0, 0
	s.add(n)
	s.At, s.Access, s.recorded = n.Now, serversAccess, true
	return nil
}
