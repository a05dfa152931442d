package api

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"golang.org/x/time/rate"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

const (
	// streamRecords limits how many changes of streams a node records at once, and one more follows
	// every streamInterval. Whoever may create consumers could otherwise push all else out of the trail.
	streamRecords  = 1000
	streamInterval = 10 * time.Second

	// Each replaced, renamed or deleted object is a purge, and a replicated write for each would cost more than the
	// purge itself. So a node pauses after it has recorded a purge, and writes the changes of that pause together.
	writePause     = 50 * time.Millisecond
	changesInWrite = 100

	trailStreams   = "streams"
	trailConsumers = "consumers"
	purgeStream    = "streams.purge"

	maxVerb = 64 // bytes of a subject that have the verb
)

// streamActions are the requests to JetStream that are recorded, by the verb in their subject.
var streamActions = map[string]string{
	"STREAM.CREATE": "streams.create", "STREAM.UPDATE": "streams.update", "STREAM.DELETE": "streams.delete",
	"STREAM.PURGE": purgeStream, "STREAM.RESTORE": "streams.restore",
	"CONSUMER.CREATE": "consumers.create", "CONSUMER.DURABLE": "consumers.create",
}

// StreamTrail puts changes of the users' streams and durable consumers in the audit trail. nats-server reports each
// request to its API to one node, which records it. If that node dies at this very moment, the record is missing.
//
// Temporary consumers are not recorded, because many programs create one for a moment. The report of a deletion does
// not tell whether the consumer was durable, so deletions have a source of their own.
type StreamTrail struct {
	Trail     *Trail
	Node      string
	Holder    func(key string) (user string, ok bool)
	Deletions <-chan streams.ConsumerDeletion

	// DrainTimeout is how long a stopping node goes on recording the changes that are waiting.
	DrainTimeout time.Duration
}

// Run records changes until ctx ends, and then the changes that are still waiting. bus is in the account of the users.
func (s *StreamTrail) Run(ctx context.Context, bus *nats.Conn) error {
	reports := make(chan *nats.Msg, streamRecords)
	sub, err := bus.ChanQueueSubscribe(server.JSAuditAdvisory, "unibus", reports)
	if err != nil {
		return fmt.Errorf("listen for changes of streams: %w", err)
	}
	writing, stopWriting := context.WithCancel(context.WithoutCancel(ctx))
	defer stopWriting()
	receiving, stopSifting := context.WithCancel(writing)
	defer stopSifting()
	context.AfterFunc(ctx, func() {
		// The other nodes get the reports from now on. Both calls fail only if the server has stopped.
		_ = sub.Drain()
		_ = bus.FlushTimeout(s.DrainTimeout) // waits for the reports that are on their way
		stopSifting()
		await.Sleep(writing, s.DrainTimeout)
		stopWriting()
	})
	changes := make(chan streamChange, streamRecords)
	var sifting sync.WaitGroup
	defer sifting.Wait()
	sifting.Go(func() { s.sift(receiving, reports, changes) })
	s.write(writing, changes)
	return nil
}

type streamChange struct {
	control.AuditRecord

	id string
}

// sift passes on the reports that need a record. It runs ahead of write, during whose pauses the far more frequent
// reports of reads would overflow the subscription. Once ctx has ended, it returns as soon as no report is waiting.
func (s *StreamTrail) sift(ctx context.Context, reports <-chan *nats.Msg, changes chan<- streamChange) {
	defer close(changes)
	for {
		select {
		case <-ctx.Done():
			if len(reports)+len(s.Deletions) == 0 {
				return
			}
		case m := <-reports:
			if c, ok := s.record(m.Data); ok {
				changes <- c
			}
		case d := <-s.Deletions:
			if d.Account == streams.AccountBus {
				changes <- s.recordDeletion(d)
			}
		}
	}
}

// write takes all changes, but only logs the ones that it cannot record before ctx ends.
func (s *StreamTrail) write(ctx context.Context, changes <-chan streamChange) {
	// Purges in object stores are ordinary traffic. They have a limit of their own, or they would use up the limit
	// for the changes that operators look for.
	newLimit := func() *rate.Limiter { return rate.NewLimiter(rate.Every(streamInterval), streamRecords) }
	objectPurges, otherChanges, missed := newLimit(), newLimit(), false
	var unwritten []streamChange
	flush := func() {
		if len(unwritten) == 0 {
			return
		}
		var following []control.AuditRecord
		for _, c := range unwritten[1:] {
			following = append(following, c.AuditRecord)
		}
		s.Trail.appendOnce(ctx, unwritten[0].AuditRecord, unwritten[0].id, following...)
		if ctx.Err() != nil {
			for _, c := range unwritten {
				s.Trail.log.Warn("audit: this node stops, and may not have recorded a change", "what", c.What,
					"name", c.Name, "by", c.Who)
			}
		}
		if unwritten[len(unwritten)-1].What == purgeStream && len(changes) < changesInWrite {
			await.Sleep(ctx, writePause)
		}
		unwritten = nil
	}
	for c := range changes {
		// A consumer's record may be a repeat, and a write with a repeated ID stores none of its records.
		alone := c.Bucket == trailConsumers
		if alone {
			flush()
		}
		limit := otherChanges
		if c.What == purgeStream && strings.HasPrefix(c.Name, "OBJ_") {
			limit = objectPurges
		}
		switch {
		case limit.Allow():
			missed = false
			unwritten = append(unwritten, c)
		case !missed:
			missed = true
			s.Trail.log.Warn("audit: too many changes of streams: most are not recorded", "by", c.Who)
		}
		if alone || len(changes) == 0 || len(unwritten) == changesInWrite {
			flush()
		}
	}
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

// record reads a report. It returns false for a request that needs no record, such as one that has failed.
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
		c.Bucket, c.Name = trailConsumers, object[0]+"."+got.Name
		changed = got.Config.Durable != "" && report.Time.Sub(got.Created) < streamInterval
		c.id = consumerRecordID(c.AuditRecord, got.Created) // a request that repeats the creation looks the same
	}
	c.User, _ = s.Holder(c.Who)
	return c, changed
}

func (s *StreamTrail) recordDeletion(d streams.ConsumerDeletion) streamChange {
	r := control.AuditRecord{Who: d.User, What: "consumers.delete", When: d.At.UTC(), Node: s.Node,
		Bucket: trailConsumers, Name: d.Stream + "." + d.Consumer}
	r.User, _ = s.Holder(r.Who)
	return streamChange{r, consumerRecordID(r, d.Created)}
}

// consumerRecordID is the same on every node that records one consumer's creation, or its deletion.
func consumerRecordID(r control.AuditRecord, created time.Time) string {
	return fmt.Sprint(r.What, " ", r.Name, " ", created.UnixNano())
}
