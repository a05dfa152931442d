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

// bucketArea uses key-value buckets (ADR-8) and object stores (ADR-20) as the streams that they
// are. The rules for streams judge them.
func bucketArea() area {
	return area{
		features: []Feature{
			{Name: "kv", Doc: "clients put, create, update, delete and purge the keys of a bucket", Weight: 3},
			{Name: "kv_ttl", Doc: "keys expire, and leave markers", Since: v211, Needs: []string{"kv"}},
			{Name: "objects", Doc: "clients put, replace and delete objects of several chunks"},
		},
		operations: []operation{
			{"write key", "kv", 30, onStream(isBucket, (*actor).writeKey)},
			{"compact bucket", "kv", 1, onStream(isBucket, func(a *actor, ctx context.Context, s stream) {
				var keep uint64
				if a.uses("purge_keep") {
					keep = 1
				}
				a.purgeSubject(ctx, s, a.key(s), keep)
			})},
			{"write object", "objects", 8, onStream(isObjectStore, (*actor).writeObject)},
		},
		setup: func(ctx context.Context, a *actor) error {
			if a.on("kv") {
				a.establishBucket(ctx, a.drawBucket())
			}
			if a.on("objects") {
				s := a.drawStore("OBJ_")
				bucket := "$O." + strings.TrimPrefix(s.Name, "OBJ_")
				s.Subjects = []string{bucket + ".C.>", bucket + ".M.>"}
				a.establishBucket(ctx, s)
			}
			return ctx.Err()
		},
	}
}

// establishBucket gives a bucket small blocks only with churn. With "blocks" alone, that would change the requests
// of stored findings.
func (a *actor) establishBucket(ctx context.Context, s stream) {
	if !a.on(churn) {
		a.establish(ctx, s)
		return
	}
	_ = a.insist(ctx, func() error { return a.createDrawn(ctx, s) }) // a limit may refuse it
}

func isBucket(s stream) bool { return strings.HasPrefix(s.Name, "KV_") }

func isObjectStore(s stream) bool { return strings.HasPrefix(s.Name, "OBJ_") }

func (a *actor) drawStore(prefix string) stream {
	s := a.ownStream(prefix + "B")
	s.Discard, s.AllowRollup, s.AllowDirect = jetstream.DiscardNew, true, true
	return s
}

func (a *actor) drawBucket() stream {
	s := a.drawStore("KV_")
	s.Subjects = []string{"$KV." + strings.TrimPrefix(s.Name, "KV_") + ".>"}
	s.DenyDelete, s.MaxMsgsPerSubject = true, among[int64](a, 1, 1, 2, 10)
	if a.on(churn) {
		s.MaxMsgsPerSubject = a.churnLimit()
	}
	if a.on("kv_ttl") {
		s.AllowMsgTTL, s.SubjectDeleteMarkerTTL, s.MaxAge = true, time.Second, among(a, 0, 3*time.Second)
	}
	return s
}

func (a *actor) key(s stream) string {
	if a.picksHot() {
		return subjectOf(s, hotKey)
	}
	return strings.TrimSuffix(s.Subjects[0], ">") + choose(a, []string{"a.1", "a.2", "b.1", "c.1"})
}

// latest returns the last message of a subject. The sequence is 0 if there is none, or no answer.
func (a *actor) latest(ctx context.Context, s stream, subject string) (seq uint64, data []byte) {
	got, _ := call[struct {
		Message struct {
			Seq  uint64
			Data []byte
		}
	}](ctx, a, "STREAM.MSG.GET."+s.Name, encode(map[string]string{"last_by_subj": subject}))
	return got.Message.Seq, got.Message.Data
}

// writeKey gives deletes a payload too, so that the model can tell them apart.
func (a *actor) writeKey(ctx context.Context, s stream) {
	m := &nats.Msg{Subject: a.key(s), Header: nats.Header{}, Data: a.payload()}
	switch a.rand.IntN(6) {
	case 0:
		m.Header.Set("KV-Operation", "DEL")
	case 1:
		m.Header.Set("KV-Operation", "PURGE")
		m.Header.Set(jetstream.MsgRollup, jetstream.MsgRollupSubject)
	}
	if a.oneIn(2) { // an update, or a create
		revision, _ := a.latest(ctx, s, m.Subject)
		m.Header.Set(jetstream.ExpectedLastSubjSeqHeader, strconv.FormatUint(revision, 10))
	}
	if s.AllowMsgTTL && a.oneIn(3) {
		m.Header.Set(jetstream.MsgTTLHeader, among(a, "1s", "2s"))
	}
	_, _ = a.publish(ctx, m)
}

// writeObject stores chunks, replaces the description of the object, and purges the old chunks. An
// object without chunks is a deleted one.
func (a *actor) writeObject(ctx context.Context, s stream) {
	type description struct {
		NUID   string `json:"nuid"`
		Chunks int    `json:"chunks"`
	}
	chunksOf := func(d description) string { return strings.TrimSuffix(s.Subjects[0], ">") + d.NUID }
	name := strings.TrimSuffix(s.Subjects[1], ">") + choose(a, []string{"1", "2", "3"})
	var old description
	_, data := a.latest(ctx, s, name)
	replaces := json.Unmarshal(data, &old) == nil
	now := description{a.id(), among(a, 0, 1, 2, 5)}
	var chunks []*nats.Msg
	for i := range now.Chunks {
		chunks = append(chunks, &nats.Msg{Subject: chunksOf(now), Data: padded(fmt.Sprint(now.NUID, "/", i), 3000)})
	}
	a.pipeline(ctx, chunks)
	_, err := a.publish(ctx, &nats.Msg{Subject: name, Data: encode(now),
		Header: nats.Header{jetstream.MsgRollup: {jetstream.MsgRollupSubject}}})
	if err == nil && replaces {
		a.purgeSubject(ctx, s, chunksOf(old), 0)
	}
}

func (a *actor) purgeSubject(ctx context.Context, s stream, subject string, keep uint64) {
	_ = a.api(ctx, "STREAM.PURGE."+s.Name, encode(jetstream.StreamPurgeRequest{Subject: subject, Keep: keep}))
}
