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

// This file rejects publishes, streams, restores and consumers that would use up the disk space that a
// node keeps in reserve. Package space keeps the budget; this file estimates what each request will
// write.
//
// To charge a request is to subtract that estimate from the budget, which fails if there is no room. New data
// (space.PurposeAdd) must leave the reserve alone. Writes that help to read or remove data (space.PurposeMaintain) may
// use half of it.

// Sizes in bytes.
const (
	recordOverhead = 128      // added to each message in a block file or a Raft log
	replicaSize    = 64 << 10 // the directories and small files of a new stream or consumer
	maxRemovalSize = 1 << 10  // the largest message that counts as deleting a key or an object
)

// accountBudget is the disk budget together with the account to which it applies.
type accountBudget struct {
	*space.Budget

	account string
}

// EnforceBudget starts enforcing a disk budget for an account's file storage. Call it after Start.
func (g *Guard) EnforceBudget(account string, budget *space.Budget) error {
	g.budget.Store(&accountBudget{Budget: budget, account: account})
	js := g.assigner.Load()
	if js == nil {
		return nil // the server is shutting down
	}
	a := &admission{Guard: g, js: js}
	intercept := func(subject string, charge func(c *seam.Call, stream string) error) error {
		return seam.Intercept(g.srv, subject, func(c *seam.Call) {
			budget.CheckDescriptors() // a burst of new replicas can exhaust file descriptors between two reports
			// Every node sees the request, but only the meta leader acts on it, and so charges it.
			if c.Account.Name == account && g.srv.JetStreamIsLeader() {
				// The first wildcard of the API subject stands for the stream's name.
				stream, _, _ := strings.Cut(c.Subject[strings.Index(subject, "*"):], ".")
				if err := charge(c, stream); err != nil {
					c.Refuse(noSpaceError(err))
					return
				}
			}
			c.Proceed()
		})
	}
	return errors.Join(intercept(server.JSApiStreamCreate, a.chargeStream),
		intercept(server.JSApiStreamRestore, a.chargeRestore),
		intercept(server.JSApiConsumerCreate, a.chargeConsumer),
		intercept(server.JSApiConsumerCreateEx, a.chargeConsumer),
		intercept(server.JSApiDurableCreate, a.chargeConsumer))
}

func noSpaceError(cause error) *server.ApiError {
	e := *server.NewJSStorageResourcesExceededError()
	e.Description += ": " + cause.Error()
	return &e
}

// chargePublishes charges each publish to a file-backed stream to the budget, and rejects the publish
// if there is no room. Lowering the account's storage limit is no alternative, because that would also
// make configuration updates and the start of replicas fail.
func (g *Guard) chargePublishes(account string, s *stream) {
	if store := s.replica.Store(); store == nil || store.Type() != server.FileStorage {
		return
	}
	var raftLog space.Log // estimates the growth of the stream's Raft log
	s.replica.OnArrivals(func(m seam.Arrival) {
		budget := g.budget.Load()
		if budget == nil || budget.account != account {
			return
		}
		purpose := space.PurposeAdd
		if m.Size <= maxRemovalSize && isRemoval(m.Header) {
			// Deletes may use part of the reserve, so that clients can still free space.
			purpose = space.PurposeMaintain
		}
		var nodes space.Nodes // the nodes that will store the message; nil means all
		if known := s.nodes.Load(); known != nil {
			nodes = *known
		}
		if err := budget.TakeMessage(purpose, m.Size+recordOverhead, nodes, &raftLog); err != nil {
			m.Refuse(noSpaceError(err))
		}
	})
}

// isRemoval reports whether a message has one of the headers with which clients delete keys and objects.
func isRemoval(header []byte) bool {
	return seam.Header(header, server.JSMsgRollup) != "" || seam.Header(header, "KV-Operation") != ""
}

// chargeStream charges the creation of a file-backed stream to the budget. The estimate includes the
// size of each local stream that the new stream will mirror or source in full.
func (a *admission) chargeStream(c *seam.Call, name string) error {
	var config server.StreamConfig
	var exists bool
	a.js.WithAssignment(c.Account.Name, name, func(seam.Assignment) { exists = true })
	if exists || json.Unmarshal(c.Body, &config) != nil || config.Storage == server.MemoryStorage {
		return nil //nolint:nilerr // nothing to charge, or the server rejects the request
	}
	var copied uint64
	for _, source := range append(config.Sources, config.Mirror) {
		// With any setting but its name, such as a filter or a start, a source may copy only part of its origin.
		if source == nil || !reflect.DeepEqual(*source, server.StreamSource{Name: source.Name}) {
			continue
		}
		if s := a.openedStream(streamName{c.Account.Name, source.Name}); s != nil {
			copied += s.state().Bytes
		}
	}
	if config.MaxMsgs > 0 || config.MaxMsgsPer > 0 || config.MaxAge > 0 || config.Retention != server.LimitsPolicy {
		copied = 0 // the new stream may keep only a few of the messages
	}
	// The stream's nodes are not chosen yet, so nil charges all of them.
	return a.budget.Load().TakeReplica(space.PurposeAdd, minStreamSize(&config, copied), nil)
}

// chargeRestore charges the restore of a file-backed stream to the budget.
func (a *admission) chargeRestore(c *seam.Call, _ string) error {
	var request server.JSApiStreamRestoreRequest
	if json.Unmarshal(c.Body, &request) != nil || request.Config.Storage == server.MemoryStorage {
		return nil //nolint:nilerr // nothing to charge, or the server rejects the request
	}
	return a.budget.Load().TakeReplica(space.PurposeAdd, minStreamSize(&request.Config, request.State.Bytes), nil)
}

// minStreamSize returns a lower bound for the disk usage of a new stream that receives messageBytes of messages.
func minStreamSize(config *server.StreamConfig, messageBytes uint64) int64 {
	if config.Compression != server.NoCompression { // the messages may shrink to almost nothing
		return replicaSize
	}
	const maxSize = 1 << 56 // larger than any disk; prevents overflow, since a request can claim any size
	stored := int64(min(messageBytes, maxSize))
	if config.MaxBytes > 0 {
		stored = min(stored, config.MaxBytes)
	}
	return replicaSize + stored
}

// chargeConsumer charges the creation of a file-backed consumer to the budget. It never rejects the
// update of an existing consumer.
func (a *admission) chargeConsumer(c *seam.Call, stream string) error {
	var request server.CreateConsumerRequest
	var onDisk bool
	var peers []string
	a.js.WithAssignment(c.Account.Name, stream, func(s seam.Assignment) {
		onDisk, peers = s.Config.Storage == server.FileStorage, s.Peers
	})
	if !onDisk || json.Unmarshal(c.Body, &request) != nil || request.Config.MemoryStorage || request.Config.Direct {
		return nil //nolint:nilerr // nothing to charge, or the server rejects the request
	}
	// A consumer may use the reserve, because clients need one to read and ack messages.
	err := a.budget.Load().TakeReplica(space.PurposeMaintain, replicaSize, nodesOf(a.js, peers))
	if err == nil {
		return nil
	}
	if _, exists := a.js.Consumers(c.Account.Name, stream)[cmp.Or(request.Config.Name, request.Config.Durable)]; exists {
		return nil
	}
	return err
}
