package objects

import (
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

var errNotLeader = errors.New("this replica does not lead")

// A publish is a record on its way into the bucket.
type publish struct {
	*Bucket

	object   string // its subject
	body     []byte
	position int64      // among the arrivals
	held     *seam.Held // nil if it keeps its place in the queue
}

func (b *Bucket) arrive(m seam.Arrival) {
	position := b.arrivals.Add(1)
	switch {
	case m.Refused(), !b.ordinary():
	case b.isChunk(m.Subject):
		b.readAhead(m)
	case strings.HasPrefix(m.Subject, b.recordPrefix):
		b.takeRecord(m, position)
	}
}

// takeRecord keeps the order of the records of one object. Those of other objects do not wait for it.
func (b *Bucket) takeRecord(m seam.Arrival, position int64) {
	leave, ok := b.admit(m.Size)
	if !ok {
		m.Refuse(server.NewJSStreamTooManyRequestsError())
		return
	}
	p := publish{Bucket: b, object: m.Subject, body: m.Body(), position: position}
	if !tiedToItsPlace(m) {
		p.held = new(m.Hold())
	}
	decided := make(chan struct{})
	earlier, waits := b.latest.Swap(p.object, decided)
	go func() {
		defer leave()
		if waits {
			<-earlier.(chan struct{})
		}
		p.run(func() {
			b.latest.CompareAndDelete(p.object, decided)
			close(decided)
		})
	}()
}

// tiedToItsPlace reports whether the client has asked the server to check what comes before the message.
func tiedToItsPlace(m seam.Arrival) bool {
	return m.InBatch() || seam.Header(m.Header, server.JSExpectedLastSeq) != ""
}

func (p publish) run(decided func()) {
	r, chunks := p.parse(p.body)
	former, err := p.chunksOf(p.object)
	if former != "" && former != chunks {
		p.expectPurge(former, p.object)
	}
	if chunks == "" || err != nil {
		p.decide(err)
		decided()
		return
	}
	u := p.uploads.acquire(chunks)
	defer func() { p.uploads.release(u, u.object.Load() == nil) }()
	u.turn.Lock()
	defer u.turn.Unlock()
	p.decide(p.check(r, u))
	decided()
	p.await(u, func() bool { return p.applied(p.object) })
}

// check returns nil if the record may be stored.
func (p publish) check(r record, u *upload) error {
	if p.held == nil {
		return nil
	}
	if u.arrived.Load() == 0 {
		if existing, err := p.ofExistingObject(r, u); existing || err != nil {
			return err
		}
	}
	var whole bool
	var err error
	leads := p.await(u, func() bool {
		noMore := p.applied(u.subject) // before the read, or that could miss the last chunk
		err = p.readOn(u)
		whole = r.describes(&u.content) && u.content.chunks == p.count(u.subject)
		return whole || noMore || err != nil
	})
	switch {
	case whole, err != nil:
		return err
	case !leads:
		return errNotLeader
	}
	p.set.Count(workaround.ObjectDestroyed)
	return fmt.Errorf("the object is unchanged: the stored chunks (%d of %d bytes) do not match its new digest; "+
		"an election or a limit may have interrupted the upload, so put it again", u.content.size, r.Size)
}

// ofExistingObject recognizes a rename or a change of metadata, which must not take as long as a download.
func (p publish) ofExistingObject(r record, u *upload) (bool, error) {
	if now, err := p.chunksOf(p.object); err != nil || now == u.subject {
		return true, err
	}
	use, err := p.useOf(u.subject)
	return use != unused && p.count(u.subject) >= r.Chunks, err
}

// applied reports whether each message of a subject, up to this one, is stored or refused.
func (p publish) applied(subject string) bool {
	behind := p.arrivals.Load() - p.position
	return int64(p.replica.Unfinished()) <= behind && !p.replica.InFlight(subject)
}

func (p publish) decide(refusal error) {
	switch {
	case p.held == nil:
	case errors.Is(refusal, errNotLeader), !p.leads(): // no answer: the next leader may have got the record too
	case refusal != nil:
		p.held.Refuse(server.NewJSStreamStoreFailedError(refusal))
	default:
		p.held.Release()
	}
}
