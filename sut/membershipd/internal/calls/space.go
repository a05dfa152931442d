package calls

import (
	"cmp"
	"encoding/json"
	"errors"
	"reflect"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
)

// Bytes on a disk.
const (
	recordOverhead = 128      // of a message in a block or a Raft log
	replicaSize    = 64 << 10 // of the folders and small files of a new stream or consumer
	maxRemoval     = 1 << 10  // of a message that removes a key or an object
)

// spending is the budget of one account's file storage.
type spending struct {
	*space.Budget

	account string
}

// Spend holds an account to a budget. Call it after Start.
func (g *Guard) Spend(account string, budget *space.Budget) error {
	g.spending.Store(&spending{budget, account})
	js := g.assigner.Load()
	if js == nil {
		return nil // the server stops
	}
	a := &admission{Guard: g, js: js}
	before := func(subject string, take func(c *seam.Call, stream string) error) error {
		return seam.Intercept(g.srv, subject, func(c *seam.Call) {
			budget.CheckFiles() // a burst of new replicas can use up the descriptors between two reports
			if c.Account.Name == account && g.srv.JetStreamIsLeader() {
				stream, _, _ := strings.Cut(c.Subject[strings.Index(subject, "*"):], ".")
				if err := take(c, stream); err != nil {
					c.Refuse(noSpace(err))
					return
				}
			}
			c.Proceed()
		})
	}
	return errors.Join(before(server.JSApiStreamCreate, a.takeStream), before(server.JSApiStreamRestore, a.takeRestore),
		before(server.JSApiConsumerCreate, a.takeConsumer), before(server.JSApiConsumerCreateEx, a.takeConsumer),
		before(server.JSApiDurableCreate, a.takeConsumer))
}

func noSpace(why error) *server.ApiError {
	e := *server.NewJSStorageResourcesExceededError()
	e.Description += ": " + why.Error()
	return &e
}

// takeMessages refuses the publishes that the budget has no room for. A lower limit of the account would also fail
// edits and the start of replicas.
func (g *Guard) takeMessages(account string, s *stream) {
	if store := s.replica.Store(); store == nil || store.Type() != server.FileStorage {
		return
	}
	var log space.Log
	s.replica.OnArrivals(func(m seam.Arrival) {
		budget := g.spending.Load()
		if budget == nil || budget.account != account {
			return
		}
		purpose := space.Add
		if m.Size <= maxRemoval && removes(m.Header) {
			purpose = space.Maintain
		}
		var on space.Nodes
		if known := s.nodes.Load(); known != nil {
			on = *known
		}
		if err := budget.TakeMessage(purpose, m.Size+recordOverhead, on, &log); err != nil {
			m.Refuse(noSpace(err))
		}
	})
}

// removes reports whether a message has a header with which clients delete keys and objects.
func removes(header []byte) bool {
	return seam.Header(header, server.JSMsgRollup) != "" || seam.Header(header, "KV-Operation") != ""
}

// takeStream also counts the streams on this node that the new one will copy in full.
func (a *admission) takeStream(c *seam.Call, name string) error {
	var config server.StreamConfig
	var exists bool
	a.js.With(c.Account.Name, name, func(seam.Assignment) { exists = true })
	if exists || json.Unmarshal(c.Body, &config) != nil || config.Storage == server.MemoryStorage {
		return nil //nolint:nilerr // the server answers it
	}
	var copied uint64
	for _, from := range append(config.Sources, config.Mirror) {
		if from == nil || !reflect.DeepEqual(*from, server.StreamSource{Name: from.Name}) {
			continue
		}
		if s := a.watch(streamName{c.Account.Name, from.Name}); s != nil && s.opened.Load() {
			copied += s.state().Bytes
		}
	}
	if config.MaxMsgs > 0 || config.MaxMsgsPer > 0 || config.MaxAge > 0 || config.Retention != server.LimitsPolicy {
		copied = 0 // it may keep only a few of them
	}
	return a.spending.Load().TakeReplica(space.Add, sizeWith(&config, copied), nil)
}

func (a *admission) takeRestore(c *seam.Call, _ string) error {
	var request server.JSApiStreamRestoreRequest
	if json.Unmarshal(c.Body, &request) != nil || request.Config.Storage == server.MemoryStorage {
		return nil //nolint:nilerr // the server answers it
	}
	return a.spending.Load().TakeReplica(space.Add, sizeWith(&request.Config, request.State.Bytes), nil)
}

// sizeWith returns the least size of a new stream that gets so many bytes of messages.
func sizeWith(config *server.StreamConfig, messages uint64) int64 {
	if config.Compression != server.NoCompression {
		return replicaSize
	}
	const anyDisk = 1 << 56 // a request can claim any size
	return replicaSize + min(int64(min(messages, anyDisk)), cmp.Or(max(config.MaxBytes, 0), anyDisk))
}

func (a *admission) takeConsumer(c *seam.Call, stream string) error {
	var request server.CreateConsumerRequest
	var onDisk bool
	var peers []string
	a.js.With(c.Account.Name, stream, func(s seam.Assignment) {
		onDisk, peers = s.Config.Storage == server.FileStorage, s.Peers
	})
	if !onDisk || json.Unmarshal(c.Body, &request) != nil || request.Config.MemoryStorage || request.Config.Direct {
		return nil //nolint:nilerr // the server answers it
	}
	err := a.spending.Load().TakeReplica(space.Maintain, replicaSize, nodesOf(a.js, peers))
	if err == nil {
		return nil
	}
	if _, exists := a.js.Consumers(c.Account.Name, stream)[cmp.Or(request.Config.Name, request.Config.Durable)]; exists {
		return nil
	}
	return err
}
