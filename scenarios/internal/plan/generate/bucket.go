package generate

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// This file has the random operations on key-value buckets and object stores. Their streams are private, which means
// that the generator's general operations, such as option updates, leave them alone. Replies are only recorded; a model
// of JetStream checks them after the run.
//
// An actor is one of the generator's test clients. An area lists the operations for one part of NATS, which actors pick
// in proportion to their weights, and the features that a run must have enabled for them.

// bucketArea covers key-value buckets (ADR-8) and object stores (ADR-20). It accesses their underlying streams
// directly, so the checker's rules for streams apply to them.
func bucketArea() area {
	return area{
		features: []Feature{
			{Name: "kv", Doc: "clients put, create, update, delete and purge the keys of a bucket", Weight: 3},
			{Name: "kv_ttl", Doc: "keys expire, and leave markers", Since: v211, Needs: []string{"kv"}},
			{Name: "objects", Doc: "clients put, replace and delete objects of several chunks"},
		},
		operations: []operation{
			{name: "write key", feature: "kv", weight: 30, do: onRandomStream(isBucket, (*actor).writeKey)},
			{name: "compact bucket", feature: "kv", weight: 1,
				do: onRandomStream(isBucket, func(a *actor, ctx context.Context, s stream) {
					var keep uint64
					if a.sometimesUse("purge_keep") {
						keep = 1
					}
					a.purgeSubject(ctx, s, a.randomKey(s), keep)
				})},
			{name: "write object", feature: "objects", weight: 8, do: onRandomStream(isObjectStore, (*actor).writeObject)},
		},
		setup: func(ctx context.Context, a *actor) error {
			if a.featureEnabled("kv") {
				a.createBucket(ctx, a.randomBucket())
			}
			if a.featureEnabled("objects") {
				s := a.randomStore("OBJ_")
				bucket := "$O." + strings.TrimPrefix(s.Name, "OBJ_")
				s.Subjects = []string{bucket + ".C.>", bucket + ".M.>"}
				a.createBucket(ctx, s)
			}
			return ctx.Err()
		},
	}
}

// createBucket creates the stream of a bucket or an object store.
//
// The feature "blocks" asks for small file store blocks. It applies to this stream only if the run also has churn, the
// feature that overwrites one hot key all the time. Applying it without churn would change the requests of failed runs
// that have been saved, which must replay exactly.
func (a *actor) createBucket(ctx context.Context, s stream) {
	if !a.featureEnabled(churn) {
		a.createWithRetry(ctx, s)
		return
	}
	_ = a.retry(ctx, func() error { return a.createWithBlockSize(ctx, s) }) // a limit may refuse it
}

func isBucket(s stream) bool { return strings.HasPrefix(s.Name, "KV_") }

func isObjectStore(s stream) bool { return strings.HasPrefix(s.Name, "OBJ_") }

// randomStore returns a private stream with the options that buckets and object stores have in common.
func (a *actor) randomStore(prefix string) stream {
	s := a.privateStream(prefix + "B")
	s.Discard = jetstream.DiscardNew
	s.AllowRollup = true
	s.AllowDirect = true
	return s
}

func (a *actor) randomBucket() stream {
	s := a.randomStore("KV_")
	s.Subjects = []string{"$KV." + strings.TrimPrefix(s.Name, "KV_") + ".>"}
	s.DenyDelete = true
	s.MaxMsgsPerSubject = oneOf[int64](a, 1, 1, 2, 10)
	if a.featureEnabled(churn) {
		s.MaxMsgsPerSubject = a.churnLimit()
	}
	if a.featureEnabled("kv_ttl") {
		s.AllowMsgTTL = true
		s.SubjectDeleteMarkerTTL = time.Second
		s.MaxAge = oneOf(a, 0, 3*time.Second)
	}
	return s
}

// randomKey picks the subject of a key in bucket s.
func (a *actor) randomKey(s stream) string {
	if a.choosesHotSubject() {
		return subjectOf(s, hotKey)
	}
	return strings.TrimSuffix(s.Subjects[0], ">") + pickTarget(a, []string{"a.1", "a.2", "b.1", "c.1"})
}

// lastMessage returns the last message on a subject. The sequence is 0 if there is none or the request failed.
func (a *actor) lastMessage(ctx context.Context, s stream, subject string) (seq uint64, data []byte) {
	got, _ := call[struct {
		Message struct {
			Seq  uint64
			Data []byte
		}
	}](ctx, a, "STREAM.MSG.GET."+s.Name, encode(map[string]string{"last_by_subj": subject}))
	return got.Message.Seq, got.Message.Data
}

// writeKey puts, deletes or purges a key, sometimes with an expected revision. Delete and purge markers get a unique
// payload too, so that the model can tell them apart.
func (a *actor) writeKey(ctx context.Context, s stream) {
	m := &nats.Msg{Subject: a.randomKey(s), Header: nats.Header{}, Data: a.payload()}
	switch a.rand.IntN(6) {
	case 0:
		m.Header.Set("KV-Operation", "DEL")
	case 1:
		m.Header.Set("KV-Operation", "PURGE")
		m.Header.Set(jetstream.MsgRollup, jetstream.MsgRollupSubject)
	}
	if a.oneIn(2) { // compare-and-set: an update, or a create if the revision is 0
		revision, _ := a.lastMessage(ctx, s, m.Subject)
		m.Header.Set(jetstream.ExpectedLastSubjSeqHeader, strconv.FormatUint(revision, 10))
	}
	if s.AllowMsgTTL && a.oneIn(3) {
		m.Header.Set(jetstream.MsgTTLHeader, oneOf(a, "1s", "2s"))
	}
	_, _ = a.publish(ctx, m)
}

// writeObject stores an object's chunks, replaces its metadata message, and purges the previous version's chunks. An
// object without chunks stands for a deleted object.
func (a *actor) writeObject(ctx context.Context, s stream) {
	type description struct {
		NUID   string `json:"nuid"`
		Chunks int    `json:"chunks"`
	}
	// Subjects[0] covers the chunks and Subjects[1] the metadata; see bucketArea.
	chunksOf := func(d description) string { return strings.TrimSuffix(s.Subjects[0], ">") + d.NUID }
	metaSubject := strings.TrimSuffix(s.Subjects[1], ">") + pickTarget(a, []string{"1", "2", "3"})
	var old description
	_, data := a.lastMessage(ctx, s, metaSubject)
	replaces := json.Unmarshal(data, &old) == nil
	next := description{a.uniqueID(), oneOf(a, 0, 1, 2, 5)}
	var chunks []*nats.Msg
	for i := range next.Chunks {
		chunks = append(chunks, &nats.Msg{Subject: chunksOf(next), Data: padded(fmt.Sprint(next.NUID, "/", i), 3000)})
	}
	a.pipeline(ctx, chunks)
	_, err := a.publish(ctx, &nats.Msg{Subject: metaSubject, Data: encode(next),
		Header: nats.Header{jetstream.MsgRollup: {jetstream.MsgRollupSubject}}})
	if err == nil && replaces {
		a.purgeSubject(ctx, s, chunksOf(old), 0)
	}
}

// purgeSubject purges a subject of s, except for its newest keep messages.
func (a *actor) purgeSubject(ctx context.Context, s stream, subject string, keep uint64) {
	_ = a.api(ctx, "STREAM.PURGE."+s.Name, encode(jetstream.StreamPurgeRequest{Subject: subject, Keep: keep}))
}
