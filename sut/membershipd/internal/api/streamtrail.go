package api

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"golang.org/x/time/rate"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/control"
)

const (
	// streamRecords limits how many changes of streams a node records at once, and one more follows
	// every streamInterval. Whoever may create consumers could otherwise push all else out of the trail.
	streamRecords  = 1000
	streamInterval = 10 * time.Second

	// Each replaced, renamed or deleted object is a purge, and a replicated write for each would cost more than the
	// purge itself. So a node pauses after each write to the trail, and writes the changes of that pause together.
	writePause     = 50 * time.Millisecond
	changesInWrite = 100

	trailStreams   = "streams"
	trailConsumers = "consumers"
	deleteConsumer = "consumers.delete"
	purgeStream    = "streams.purge"

	// subjectTemporary tells all nodes, in account CONTROL, of a consumer that is not durable.
	subjectTemporary = "unibus.internal.temporary"
	temporaryDelay   = time.Second // until all nodes know
	announceInterval = temporaryDelay / 4
	maxTemporary     = 10_000 // names that a node remembers
	maxVerb          = 64     // bytes of a subject that have the verb
)

// streamActions are the requests to JetStream that are recorded, by the verb in their subject.
var streamActions = map[string]string{
	"STREAM.CREATE": "streams.create", "STREAM.UPDATE": "streams.update", "STREAM.DELETE": "streams.delete",
	"STREAM.PURGE": purgeStream, "STREAM.RESTORE": "streams.restore",
	"CONSUMER.CREATE": "consumers.create", "CONSUMER.DURABLE": "consumers.create", "CONSUMER.DELETE": deleteConsumer,
}

// StreamTrail puts changes of the users' streams and durable consumers in the audit trail. nats-server
// reports each request to its API once, and the nearest node records it. If that node dies at this
// very moment, the record is missing.
//
// Many programs create a consumer for a moment. When one is deleted, nats-server does not tell whether
// it was durable. So the nodes tell each other the names of the others, unless they are already gone again.
type StreamTrail struct {
	Trail  *Trail
	Holder func(key string) (user string, ok bool)

	mu        sync.Mutex
	temporary []string // consumers that are not durable, as STREAM.CONSUMER
}

// Run records changes until ctx ends. bus is in the account of the users.
func (s *StreamTrail) Run(ctx context.Context, bus *nats.Conn) error {
	others, err := s.Trail.js.NC.Subscribe(subjectTemporary, func(m *nats.Msg) { s.remember(string(m.Data)) })
	if err != nil {
		return fmt.Errorf("listen for temporary consumers: %w", err)
	}
	defer others.Unsubscribe() //nolint:errcheck // the connection is about to close
	reports := make(chan *nats.Msg, streamRecords)
	sub, err := bus.ChanQueueSubscribe(server.JSAuditAdvisory, "unibus", reports)
	if err != nil {
		return fmt.Errorf("listen for changes of streams: %w", err)
	}
	defer sub.Unsubscribe() //nolint:errcheck // the connection is about to close
	changes := make(chan streamChange, streamRecords)
	var sifting sync.WaitGroup
	defer sifting.Wait()
	sifting.Go(func() { s.sift(ctx, reports, changes) })
	s.write(ctx, changes)
	return nil
}

type streamChange struct {
	control.AuditRecord

	id        string
	temporary bool // it creates a consumer that is not durable, and so gets no record
}

// sift passes on the reports that may need a record, until ctx ends. It runs ahead of write, whose pauses would keep
// the other nodes from hearing of temporary consumers in time.
func (s *StreamTrail) sift(ctx context.Context, reports <-chan *nats.Msg, changes chan<- streamChange) {
	defer close(changes)
	unannounced := map[string]bool{} // temporary consumers that only this node knows
	var announce <-chan time.Time    // nil while there are none
	for {
		select {
		case <-ctx.Done():
			return
		case <-announce:
			for name := range unannounced {
				_ = s.Trail.js.NC.Publish(subjectTemporary, []byte(name)) // without it, the trail has a line too many
			}
			clear(unannounced)
			announce = nil
		case m := <-reports:
			switch c, ok := s.record(m.Data); {
			case !ok:
			case c.temporary:
				unannounced[c.Name] = true
				if announce == nil {
					announce = time.After(announceInterval)
				}
			case c.What == deleteConsumer && unannounced[c.Name]:
				delete(unannounced, c.Name)
			case c.What == deleteConsumer && s.forget(c.Name): // it was a temporary one
			default:
				changes <- c
			}
		}
	}
}

// write takes all changes, but records none after ctx has ended.
func (s *StreamTrail) write(ctx context.Context, changes <-chan streamChange) {
	// Purges in object stores are ordinary traffic. They have a limit of their own, or they would use up the limit
	// for the changes that operators look for.
	newLimit := func() *rate.Limiter { return rate.NewLimiter(rate.Every(streamInterval), streamRecords) }
	objectPurges, otherChanges, missed := newLimit(), newLimit(), false
	var unwritten []streamChange
	flush := func() {
		if len(unwritten) == 0 || ctx.Err() != nil {
			return
		}
		var following []control.AuditRecord
		for _, c := range unwritten[1:] {
			following = append(following, c.AuditRecord)
		}
		s.Trail.appendOnce(ctx, unwritten[0].AuditRecord, unwritten[0].id, following...)
		unwritten = nil
		if len(changes) < changesInWrite {
			await.Sleep(ctx, writePause)
		}
	}
	for c := range changes {
		if c.What == deleteConsumer {
			flush() // wasDurable waits, which must not delay earlier changes
		}
		limit := otherChanges
		if c.What == purgeStream && strings.HasPrefix(c.Name, "OBJ_") {
			limit = objectPurges
		}
		switch {
		case ctx.Err() != nil, c.What == deleteConsumer && !s.wasDurable(ctx, c.AuditRecord):
		case limit.Allow():
			missed = false
			unwritten = append(unwritten, c)
		case !missed:
			missed = true
			s.Trail.log.Warn("audit: too many changes of streams: most are not recorded", "by", c.Who)
		}
		if len(changes) == 0 || len(unwritten) == changesInWrite {
			flush()
		}
	}
}

// wasDurable first gives the other nodes time to tell.
func (s *StreamTrail) wasDurable(ctx context.Context, r control.AuditRecord) bool {
	await.Sleep(ctx, time.Until(r.When.Add(temporaryDelay)))
	return !s.forget(r.Name)
}

// forget reports whether a consumer was known as temporary.
func (s *StreamTrail) forget(consumer string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, name := range slices.Backward(s.temporary) { // most live for a moment
		if name == consumer {
			s.temporary = slices.Delete(s.temporary, i, i+1)
			return true
		}
	}
	return false
}

func (s *StreamTrail) remember(consumer string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.temporary = append(s.temporary[max(0, len(s.temporary)-maxTemporary+1):], consumer)
}

// answer is what nats-server answered to such a request.
type answer struct {
	Error     *server.ApiError `json:"error"`
	DidCreate bool             `json:"did_create"` // of a stream
	Created   time.Time        `json:"created"`
	Name      string           `json:"name"`
	Config    struct {
		Durable string `json:"durable_name"`
	} `json:"config"`
}

// decodeReport returns what was done to what: "streams.delete" and [ORDERS]. Most reports are about
// reads. It does not decode their answers, which can be large.
func decodeReport(text []byte) (report server.JSAPIAudit, what string, object []string, got answer) {
	_, subject, _ := bytes.Cut(text, []byte(`"subject":"$JS.API.`))
	verb := strings.SplitN(string(subject[:min(len(subject), maxVerb)]), ".", 3)
	if len(verb) < 3 || streamActions[verb[0]+"."+verb[1]] == "" || json.Unmarshal(text, &report) != nil ||
		report.Client == nil || json.Unmarshal([]byte(report.Response), &got) != nil || got.Error != nil {
		return report, "", nil, got
	}
	object = strings.Split(report.Subject, ".")[4:] // after $JS.API.STREAM.DELETE
	if verb[1] == "DURABLE" {                       // $JS.API.CONSUMER.DURABLE.CREATE.STREAM.NAME
		object = object[1:]
	}
	return report, streamActions[verb[0]+"."+verb[1]], object, got
}

// record reads a report. It returns false for a request that has failed or changed nothing.
func (s *StreamTrail) record(text []byte) (c streamChange, ok bool) {
	report, what, object, got := decodeReport(text)
	if len(object) == 0 {
		return c, false
	}
	c = streamChange{id: report.ID, AuditRecord: control.AuditRecord{Who: report.Client.User, What: what,
		When: report.Time, Node: report.Server, Bucket: trailStreams, Name: object[0]}}
	changed := true
	switch what {
	case "streams.create":
		changed = got.DidCreate
	case "consumers.create":
		c.Bucket, c.Name, c.temporary = trailConsumers, object[0]+"."+got.Name, got.Config.Durable == ""
		changed = c.temporary || report.Time.Sub(got.Created) < streamInterval
	case deleteConsumer:
		c.Bucket, c.Name = trailConsumers, strings.Join(object, ".")
	}
	c.User, _ = s.Holder(c.Who)
	return c, changed
}
