package users

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/firewall"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// This file keeps a user from changing or deleting the consumers of other applications. Either loses messages: a
// consumer skips what its filter leaves out, and an interest stream drops the messages that wait for a deleted
// consumer. NATS permissions cannot express the rule, because a reader needs the same API subjects for its own
// consumers, whose names are often random.
//
// Each consumer that a user creates gets the metadata [access.CreatorKey], by which [access.Index.MayChangeConsumer]
// decides. Everybody else who may create consumers can still declare the consumer with the configuration that it has,
// as applications do at startup. A consumer from an administrator, a move or an earlier release names no creator, and
// may well be the sender's, so any reader may also change those of its settings that cannot lose a message.
//
// The check runs on the meta leader and not in the firewall. Only the meta leader sees the requests of all nodes in
// order, so two applications that create a consumer of the same name at once cannot both succeed.

type consumerGuard struct {
	identities Identities
	strict     bool // nats-server rejects requests with unknown fields

	mu sync.Mutex // held from a check until the server has proposed the change
}

// A consumerRequest is a request to create, update, pause or delete a consumer.
type consumerRequest struct {
	*seam.Call

	stream, name string                 // name is "" if the server is to choose it
	existing     *server.ConsumerConfig // nil if there is no such consumer
	user         string                 // "" for a key without a record
	trusted      bool                   // the sender may change every consumer
}

// consumer describes the existing consumer.
func (r consumerRequest) consumer() access.Consumer {
	return access.Consumer{Stream: r.stream, Name: r.name, Creator: r.existing.Metadata[access.CreatorKey],
		Owner: r.existing.Metadata[firewall.OwnerKey], DeliverSubject: r.existing.DeliverSubject}
}

// GuardConsumers makes a running server check who may change a consumer.
func (d Identities) GuardConsumers(srv *server.Server) error {
	config := srv.JetStreamConfig()
	if config == nil {
		return nil // the server is shutting down
	}
	g := &consumerGuard{identities: d, strict: config.Strict}
	return errors.Join(
		g.intercept(srv, server.JSApiConsumerCreate, g.checkCreate),
		g.intercept(srv, server.JSApiConsumerCreateEx, g.checkCreate),
		g.intercept(srv, server.JSApiDurableCreate, g.checkCreate),
		g.intercept(srv, server.JSApiConsumerDelete, g.checkOwner),
		g.intercept(srv, server.JSApiConsumerPause, checkPause),
		seam.Intercept(srv, server.JSApiConsumerInfo, g.refuseBindingToAbandoned))
}

// intercept installs a check for an API subject whose wildcards begin with the stream's and the consumer's name.
func (g *consumerGuard) intercept(srv *server.Server, api string, check func(consumerRequest) *server.ApiError) error {
	namesAt := strings.Index(api, "*")
	return seam.Intercept(srv, api, func(c *seam.Call) {
		if !g.identities.users.enforce || c.Account.Name != streams.AccountBus {
			c.Proceed()
			return
		}
		stream, rest, _ := strings.Cut(c.Subject[namesAt:], ".")
		name, _, _ := strings.Cut(rest, ".")
		decides := c.Decides()
		if decides {
			g.mu.Lock()
			defer g.mu.Unlock()
		}
		r := consumerRequest{Call: c, stream: stream, name: name, existing: c.Consumer(stream, name)}
		pausedPush := r.existing != nil && r.existing.DeliverSubject != "" && r.existing.PauseUntil != nil
		if pausedPush {
			g.identities.users.recheckPaused(stream)
		}
		if decides {
			r.user, r.trusted = g.sender(c.User())
			// A node of an earlier release may become the meta leader at any time. It does not add the creator to a
			// request, and so would refuse an application that creates its consumer again with "already exists".
			r.trusted = r.trusted || g.identities.users.applied.anyIgnoresCreators()
			if refusal := check(r); refusal != nil {
				c.Refuse(refusal)
				return
			}
			if pausedPush && api == server.JSApiConsumerPause && c.Header(streams.ExpectedPauseHeader) == "" {
				go g.identities.users.changePauseIfAllowed(r) // it makes JetStream requests
				return
			}
		}
		c.Proceed()
	})
}

// sender returns the user who has a key. It trusts administrators, static keys, nodes and the server itself.
func (g *consumerGuard) sender(key string) (user string, trusted bool) {
	if key == "" || g.identities.Reserved(key) || g.identities.users.applied.isNode(key) {
		return "", true
	}
	index := g.identities.users.index
	user, _ = index.Holder(key)
	record, _ := index.UserRecord(user)
	return user, record.Role == access.RoleAdmin
}

// checkOwner refuses a request about an existing consumer unless the sender may change that consumer.
func (g *consumerGuard) checkOwner(r consumerRequest) *server.ApiError {
	if r.existing == nil || r.trusted {
		return nil
	}
	if r.user == "" { // the sender's node knows a user that this node does not know yet
		return server.NewJSClusterNotAvailError()
	}
	if g.identities.users.index.MayChangeConsumer(r.user, r.consumer()) {
		return nil
	}
	return forbiddenError(fmt.Sprintf("consumer %[2]s of stream %[1]s does not belong to your role, so you may not "+
		"change or delete it; use another consumer name, or have %[1]s/%[2]s added to your role's consumers",
		r.stream, r.name))
}

// checkCreate checks a request that creates or updates a consumer, and sets the consumer's creator in it.
func (g *consumerGuard) checkCreate(r consumerRequest) *server.ApiError {
	req, err := g.decode(r.Body)
	if err != nil && r.trusted {
		return nil // the server responds to this request
	} else if err != nil {
		return server.NewJSInvalidJSONError(err)
	}
	if r.name == "" && req.Config.Name != "" { // the oldest form of the request names the consumer only in its body
		r.name = req.Config.Name
		r.existing = r.Consumer(r.stream, r.name)
	}
	metadata := map[string]string{}
	maps.Copy(metadata, req.Config.Metadata)
	var creator string
	switch {
	case r.trusted && (r.existing == nil || r.consumer().Creator == "" || metadata[access.CreatorKey] != ""):
		return nil // an administrator may name a creator, and so hand the consumer to a role
	case r.existing != nil:
		creator = r.existing.Metadata[access.CreatorKey]
	default:
		creator = g.identities.users.index.ConsumerCreator(r.user)
	}
	setOrDelete(metadata, access.CreatorKey, creator)
	// A user who has just been enabled may create a consumer again before its suspension has ended. The server would
	// take the pause for a different configuration.
	if r.existing != nil && isSuspension(r.existing.PauseUntil) {
		req.Config.PauseUntil = r.existing.PauseUntil
	}
	if refusal := g.checkOwner(r); refusal != nil {
		req.Config.InactiveThreshold = cmp.Or(req.Config.InactiveThreshold, r.ConsumerLimits(r.stream).InactiveThreshold)
		if !keepsDeliveries(r.existing, &req.Config) {
			return refusal
		}
		if req.Config.DeliverSubject == r.existing.DeliverSubject { // declaring a consumer does not take it over
			setOrDelete(metadata, firewall.OwnerKey, r.existing.Metadata[firewall.OwnerKey])
		}
		if !r.consumer().Ownerless() {
			// Only the server knows the defaults of the other settings. With this action, it accepts the request if
			// nothing would change, and otherwise responds that the consumer already exists.
			req.Action = server.ActionCreate
			req.Config.PauseUntil = r.existing.PauseUntil
		}
	}
	req.Config.Metadata = metadata
	if r.Body, err = json.Marshal(req); err != nil {
		return server.NewJSInvalidJSONError(err)
	}
	return nil
}

// keepsDeliveries reports whether a consumer still delivers every message to its application after an update.
func keepsDeliveries(old, next *server.ConsumerConfig) bool {
	// A consumer that was moved from plain nats-server may deliver to the shared inbox, where no user can subscribe. Its
	// application has to give it a new subject. nats-server refuses that while the old subject has a subscriber.
	sameRecipient := next.DeliverSubject == old.DeliverSubject && next.DeliverGroup == old.DeliverGroup ||
		strings.HasPrefix(old.DeliverSubject, nats.InboxPrefix)
	// Without a threshold, a durable consumer lives for ever, but an ephemeral consumer only for a few seconds.
	livesAsLong := next.Durable == old.Durable && (next.InactiveThreshold == old.InactiveThreshold ||
		next.Durable != "" && noLowerLimit(old.InactiveThreshold, next.InactiveThreshold))
	return sameRecipient && livesAsLong && slices.Equal(seam.FiltersOf(next), seam.FiltersOf(old)) &&
		next.HeadersOnly == old.HeadersOnly && noLowerLimit(old.MaxDeliver, next.MaxDeliver) &&
		noLowerLimit(old.Replicas, next.Replicas)
}

// noLowerLimit compares two values of a setting for which zero or less stands for the maximum.
func noLowerLimit[T ~int | ~int64](old, next T) bool { return next <= 0 || old > 0 && next >= old }

// decode reads a request as nats-server does, which takes several JSON values one after the other.
func (g *consumerGuard) decode(body []byte) (req server.CreateConsumerRequest, err error) {
	d := json.NewDecoder(bytes.NewReader(body))
	if g.strict {
		d.DisallowUnknownFields()
	}
	for err == nil {
		err = d.Decode(&req)
	}
	if errors.Is(err, io.EOF) {
		return req, nil
	}
	return req, err
}

// checkPause implements [streams.ExpectedPauseHeader], and keeps a user from ending a suspension; see
// revoke_suspend.go.
func checkPause(r consumerRequest) *server.ApiError {
	if r.existing == nil {
		return nil
	}
	if want := r.Header(streams.ExpectedPauseHeader); want != "" && want != streams.FormatPause(r.existing.PauseUntil) {
		return &server.ApiError{Code: http.StatusBadRequest, ErrCode: streams.CodeWrongSequence,
			Description: "the consumer's pause has changed"}
	}
	if r.trusted || !isSuspension(r.existing.PauseUntil) {
		return nil
	}
	return forbiddenError("consumer " + r.name + " is paused because its user has lost the permission for it; it " +
		"resumes when the permission is back")
}

func setOrDelete(metadata map[string]string, key, value string) {
	if value == "" {
		delete(metadata, key)
	} else {
		metadata[key] = value
	}
}

func forbiddenError(description string) *server.ApiError {
	return &server.ApiError{Code: http.StatusForbidden, ErrCode: uint16(server.JSBadRequestErr), Description: description}
}
