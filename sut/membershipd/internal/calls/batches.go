package calls

import (
	"maps"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

const (
	// By default the server has 50 open batches for a stream, and drops one after ten idle seconds.
	maxOpenBatches = 1000
	batchIdle      = time.Minute
)

// miscountsBatches reports settings with which the server counts a batch's messages for the wrong subject. It then
// accepts too many for a subject, and these evict stored ones.
func miscountsBatches(c *server.StreamConfig) bool {
	limitsSubjects := c.DiscardNewPer && c.MaxMsgsPer > 0
	limitsStream := c.MaxMsgs > 0 || c.MaxBytes > 0
	return c.AllowAtomicPublish && limitsSubjects && limitsStream
}

// batches refuses the atomic batches of such a stream that a subject has no room for.
type batches struct {
	replica seam.Machine
	set     *workaround.Set
	active  bool // the stream has these settings
	open    map[string]*batch
	queued  []tally // what each message in the stream's queue may add, the latest last
}

// A tally counts messages by the subject that the stream gives them.
type tally map[string]uint64

type batch struct {
	adds    tally
	limited tally // adds, up to the last message of each subject that is no roll-up
	touched time.Time
}

func (s *stream) countBatches() {
	if !s.set.On(workaround.BatchEvicts) {
		return
	}
	b := &batches{replica: s.replica, set: s.set, active: true, open: map[string]*batch{}}
	s.replica.OnArrivals(b.arrive)
}

func (b *batches) arrive(m seam.Arrival) {
	id := seam.Header(m.Header, server.JSBatchId)
	if !b.active && id == "" {
		return
	}
	config := b.replica.Config()
	if b.active = miscountsBatches(&config); !b.active {
		b.queued = nil
		return
	}
	b.queued = b.queued[max(len(b.queued)-m.Ahead, 0):]
	subject := storedSubject(config.SubjectTransform, m.Subject)
	adds := tally{subject: 1}
	if id != "" {
		adds = b.stage(id, subject, m, uint64(config.MaxMsgsPer)) //nolint:gosec // it is positive
	}
	b.queued = append(b.queued, adds)
}

// stage returns what a message of a batch adds to the stream: nothing before the commit.
func (b *batches) stage(id, subject string, m seam.Arrival, limit uint64) tally {
	if seam.Header(m.Header, server.JSBatchSeq) == "1" {
		b.begin(id)
	}
	staged, commit := b.open[id], seam.Header(m.Header, server.JSBatchCommit)
	if staged != nil && commit != "eob" { // that one is not stored
		staged.adds[subject]++
		staged.touched = time.Now()
		if seam.Header(m.Header, server.JSMsgRollup) == "" {
			staged.limited[subject] = staged.adds[subject]
		}
	}
	if commit == "" {
		return nil
	}
	delete(b.open, id)
	switch {
	case staged == nil:
		m.RefuseBatch(server.NewJSAtomicPublishIncompleteBatchError())
	case b.overfills(staged, m, limit):
		b.set.Count(workaround.BatchEvicts)
		m.RefuseBatch(server.NewJSStreamStoreFailedError(server.ErrMaxMsgsPerSubject))
	default:
		return staged.adds
	}
	return nil
}

func (b *batches) begin(id string) {
	maps.DeleteFunc(b.open, func(_ string, x *batch) bool { return time.Since(x.touched) > batchIdle })
	if len(b.open) < maxOpenBatches {
		b.open[id] = &batch{adds: tally{}, limited: tally{}, touched: time.Now()}
	}
}

// overfills leaves the subjects with one message to the server, which counts at least one.
func (b *batches) overfills(staged *batch, commit seam.Arrival, limit uint64) bool {
	for subject, count := range staged.limited {
		if count == 1 {
			continue
		}
		count += uint64(commit.Ahead - len(b.queued)) //nolint:gosec // these came before an edit, with any subject
		for _, ahead := range b.queued {
			count += ahead[subject]
		}
		if count+commit.Count(subject) > limit {
			return true
		}
	}
	return false
}
