package objects

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// The tests with several replicas and elections are in the package calls.

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// countingStore counts the guard's reads. onChunk and onRecord, if set, are called before each search for a chunk and
// for a record.
type countingStore struct {
	server.StreamStore

	reads, bytes      atomic.Int64
	onChunk, onRecord func()
}

func (s *countingStore) note(loaded *server.StoreMsg) {
	s.reads.Add(1)
	if m, _ := seam.Read(loaded, nil); m != nil {
		s.bytes.Add(int64(len(m.Body)))
	}
}

func (s *countingStore) LoadLastMsg(subject string, buffer *server.StoreMsg) (*server.StoreMsg, error) {
	m, err := s.StreamStore.LoadLastMsg(subject, buffer)
	s.note(m)
	return m, err
}

func (s *countingStore) LoadNextMsg(filter string, wildcard bool, from uint64,
	buffer *server.StoreMsg) (*server.StoreMsg, uint64, error) {
	if s.onChunk != nil && !wildcard {
		s.onChunk()
	}
	if s.onRecord != nil && wildcard {
		s.onRecord()
	}
	m, seq, err := s.StreamStore.LoadNextMsg(filter, wildcard, from, buffer)
	s.note(m)
	return m, seq, err
}

// fixture is the bucket "b" on a single server.
type fixture struct {
	*testing.T

	srv     *server.Server
	replica seam.Machine
	js      jetstream.JetStream
	objects jetstream.ObjectStore
	stream  jetstream.Stream

	bucket  *Bucket // nil until guard is called
	counted *countingStore
}

// newFixture returns a bucket without a guard. To a guard that starts later, the stored objects look like the work of
// an earlier leader.
func newFixture(t *testing.T) *fixture {
	t.Parallel()
	f := &fixture{T: t, srv: servertest.Start(t, servertest.Standalone(t.TempDir()))}
	f.js = servertest.JetStream(t, servertest.Connect(t, f.srv))
	var err error
	f.objects, err = f.js.CreateObjectStore(t.Context(), jetstream.ObjectStoreConfig{Bucket: "b"})
	must(t, err)
	f.stream, err = f.js.Stream(t.Context(), "OBJ_b")
	must(t, err)
	f.replica, _ = seam.FindStream(f.srv, server.DEFAULT_GLOBAL_ACCOUNT, "OBJ_b")
	return f
}

func (f *fixture) guard() *fixture {
	f.bucket = GuardBucket(f.replica, nil)
	f.counted = &countingStore{StreamStore: f.bucket.store}
	f.bucket.store = f.counted
	must(f.T, seam.Intercept(f.srv, server.JSApiStreamPurge, f.bucket.Purge))
	return f
}

func (f *fixture) purge(subject string) error {
	return f.stream.Purge(f.Context(), jetstream.WithPurgeSubject(subject))
}

func (f *fixture) publishRecord(info jetstream.ObjectInfo) error {
	body, err := json.Marshal(info)
	if err != nil {
		return err
	}
	_, err = f.js.PublishMsg(f.Context(), &nats.Msg{Subject: recordSubject(info.Name), Data: body,
		Header: nats.Header{jetstream.MsgRollup: {jetstream.MsgRollupSubject}}})
	return err
}

func recordSubject(name string) string {
	return "$O.b.M." + base64.URLEncoding.EncodeToString([]byte(name))
}

// upload publishes one chunk and waits for the ack, as all clients but nats.go do. It returns the matching record.
func (f *fixture) upload(name, nuid string) (jetstream.ObjectInfo, error) {
	hash := sha256.New()
	hash.Write([]byte(nuid))
	_, err := f.js.Publish(f.Context(), "$O.b.C."+nuid, []byte(nuid))
	return jetstream.ObjectInfo{ObjectMeta: jetstream.ObjectMeta{Name: name}, Bucket: "b", NUID: nuid,
		Size: uint64(len(nuid)), Chunks: 1, Digest: jetstream.GetObjectDigestValue(hash)}, err
}

func (f *fixture) renameLikeGo(name string) error {
	return f.objects.UpdateMeta(f.Context(), name, jetstream.ObjectMeta{Name: name + "-renamed"})
}

func (f *fixture) renameLikeRust(name string) error {
	info, err := f.objects.GetInfo(f.Context(), name)
	if err != nil {
		return err
	}
	if err := f.purge(recordSubject(name)); err != nil {
		return err
	}
	info.Name += "-renamed"
	return f.publishRecord(*info)
}

// atOnce calls do for the numbers below count concurrently, in a seeded random order.
func (f *fixture) atOnce(count int, do func(i int) error) {
	f.Helper()
	errs := make([]error, count)
	var running sync.WaitGroup
	for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(count) {
		running.Go(func() { errs[i] = do(i) })
	}
	running.Wait()
	if errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil }); len(errs) > 0 {
		f.Fatalf("%d of %d operations failed: %v", len(errs), count, errs[0])
	}
}

func TestRecordsOfAnyClient(t *testing.T) {
	js := newFixture(t).guard().js
	const abc = "ungWv48Bz-pBQUDeXa4iI7ADYaOWF3qctBD_YfIAFa0"
	for i, c := range []struct {
		fields  string
		accepts []string // of the contents below
	}{
		{`"size":3,"digest":"SHA-256=` + abc + `="`, []string{"abc"}},
		{`"size":3,"digest":"sha-256=` + abc + `","options":{"link":null}`, []string{"abc"}},
		{`"size":3,"digest":"SHA-256=ungWv48Bz+pBQUDeXa4iI7ADYaOWF3qctBD/YfIAFa0=","mtime":""`, []string{"abc"}},
		{`"size":3,"digest":"SHA-256=` + abc + `\u003d","chunks":7,"options":null`, []string{"abc"}},
		{`"size":3,"digest":"SHA-256=ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"`,
			[]string{"abc", "cba"}},
		{`"size":3,"digest":"BLAKE3=` + abc + `"`, []string{"abc", "cba"}},
		{`"size":3`, []string{"abc", "cba"}},
		{`"size":3,"deleted":true`, []string{"abc", "cba", "ab"}},
		{`"size":3,"options":{"link":{"bucket":"other"}}`, []string{"abc", "cba", "ab"}},
		{`no JSON`, []string{"abc", "cba", "ab"}},
	} {
		var accepted []string
		for _, content := range []string{"abc", "cba", "ab"} {
			nuid := fmt.Sprint(content, i)
			must(t, js.Conn().Publish("$O.b.C."+nuid, []byte(content)))
			if _, err := js.Publish(t.Context(), "$O.b.M.x", fmt.Appendf(nil, `{"nuid":%q,%s}`, nuid, c.fields)); err == nil {
				accepted = append(accepted, content)
			}
		}
		if !slices.Equal(accepted, c.accepts) {
			t.Errorf("%s is accepted for %q, want %q", c.fields, accepted, c.accepts)
		}
	}
}

// Each operation must cost a few store reads, however many objects the bucket has and whoever stored them.
func TestStoreReadsPerOperationAreConstant(t *testing.T) {
	const objects, maxReadsEach = 500, 8
	operations := map[string]func(f *fixture, name string) error{
		"put": func(f *fixture, name string) error {
			_, err := f.objects.PutString(f.Context(), name+"-new", name)
			return err
		},
		"replace": func(f *fixture, name string) error {
			_, err := f.objects.PutString(f.Context(), name, name)
			return err
		},
		"describe": func(f *fixture, name string) error {
			return f.objects.UpdateMeta(f.Context(), name, jetstream.ObjectMeta{Name: name, Description: "edited"})
		},
		"renameLikeGo":   (*fixture).renameLikeGo,
		"renameLikeRust": (*fixture).renameLikeRust,
		"delete":         func(f *fixture, name string) error { return f.objects.Delete(f.Context(), name) },
		"cleanUpAfterFailure": func(f *fixture, name string) error {
			return f.purge("$O.b.C.abandoned" + name)
		},
		"cleanUpAfterLostAck": func(f *fixture, name string) error {
			if err := f.purge("$O.b.C.stored" + name); err == nil || !strings.Contains(err.Error(), errChunksInUse.Error()) {
				return fmt.Errorf("the purge of a stored object's chunks returned %w", err)
			}
			return nil
		},
	}
	for name, operation := range operations {
		for _, inherited := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/inherited=%v", name, inherited), func(t *testing.T) {
				f := newFixture(t)
				if !inherited {
					f.guard()
				}
				f.atOnce(objects, func(i int) error {
					_, err := f.upload("", fmt.Sprint("abandoned", i))
					return err
				})
				f.putChunksFirst(objects)
				if inherited {
					f.guard()
				}
				f.counted.reads.Store(0)
				f.atOnce(objects, func(i int) error { return operation(f, fmt.Sprint(i)) })
				if reads := f.counted.reads.Load(); reads > objects*maxReadsEach {
					t.Errorf("%d operations took %d reads, want at most %d each", objects, reads, maxReadsEach)
				}
			})
		}
	}
}

// putChunksFirst stores all chunks before the first record, as Promise.all does with nats.js.
func (f *fixture) putChunksFirst(count int) {
	f.Helper()
	infos := make([]jetstream.ObjectInfo, count)
	f.atOnce(count, func(i int) (err error) {
		infos[i], err = f.upload(fmt.Sprint(i), fmt.Sprint("stored", i))
		return err
	})
	f.atOnce(count, func(i int) error { return f.publishRecord(infos[i]) })
}

func TestManyOpenUploadsCostNoMoreReads(t *testing.T) {
	const uploads, maxReadsEach = 6000, 5
	f := newFixture(t).guard()
	f.putChunksFirst(uploads)
	if reads := f.counted.reads.Load(); reads > uploads*maxReadsEach {
		t.Errorf("%d Puts took %d reads, want at most %d each", uploads, reads, maxReadsEach)
	}
}

// sendWhileStreamIsStalled publishes count records before the stream may store anything, and returns the refusals.
func (f *fixture) sendWhileStreamIsStalled(count int, send func(i int, reply string)) (refusals []*server.ApiError) {
	answers, err := f.js.Conn().SubscribeSync(nats.NewInbox())
	must(f.T, err)
	must(f.T, answers.SetPendingLimits(-1, -1))
	func() {
		f.replica.WriteLock().Lock()
		defer f.replica.WriteLock().Unlock()
		for i := range count {
			send(i, answers.Subject)
		}
		must(f.T, servertest.Flush(f.js.Conn()))
	}()
	for range count {
		m, err := answers.NextMsg(servertest.WaitTimeout)
		must(f.T, err)
		var ack server.JSPubAckResponse
		must(f.T, json.Unmarshal(m.Data, &ack))
		if ack.Error != nil {
			refusals = append(refusals, ack.Error)
		}
	}
	return refusals
}

func TestManyWaitingPutsAreAccepted(t *testing.T) {
	f := newFixture(t).guard()
	refusals := f.sendWhileStreamIsStalled(30_000, func(i int, reply string) {
		must(t, f.js.Conn().Publish(fmt.Sprint("$O.b.C.", i), []byte("a")))
		must(t, f.js.Conn().PublishRequest(fmt.Sprint("$O.b.M.", i), reply, fmt.Appendf(nil, `{"nuid":"%d","size":1}`, i)))
	})
	if len(refusals) > 0 {
		t.Errorf("%d Puts were refused: %v", len(refusals), refusals[0])
	}
}

func TestRequestsBeyondTheMemoryLimitAreRefused(t *testing.T) {
	f := newFixture(t).guard()
	const fitting, beyond = 5, 3
	const occupied = maxWaitingBytes - fitting*(requestOverhead+100)
	f.bucket.waitingBytes.Add(occupied)
	refusals := f.sendWhileStreamIsStalled(fitting+beyond, func(_ int, reply string) {
		must(t, f.js.Conn().PublishRequest("$O.b.M.x", reply, nil))
	})
	if len(refusals) != beyond || !server.IsNatsErr(refusals[0], server.JSStreamTooManyRequests) {
		t.Errorf("the refusals are %v, want 429 for the %d records beyond the limit", refusals, beyond)
	}
	must(t, f.purge("$O.b.M.x"))
	servertest.WaitUntil(t, "all reservations are returned", func() bool {
		return f.bucket.waitingBytes.Load() == occupied
	})

	f.bucket.waitingBytes.Store(maxWaitingBytes)
	if err := f.purge("$O.b.C.x"); err == nil || !strings.Contains(err.Error(), "retry with fewer") {
		t.Errorf("a purge beyond the limit returned %v", err)
	}
}

func TestFullCachesAreDroppedWithoutLosingProtection(t *testing.T) {
	f := newFixture(t)
	f.putChunksFirst(3)
	l := f.guard().bucket.newLeader()
	l.decideRound(&requests{})
	for i := range maxDigests + 1 {
		l.digests[fmt.Sprint("abandoned", i)] = nil
	}
	for i := range 2 * spareEntries {
		l.index.add(fmt.Sprint("expired", i), "x")
	}
	l.decideRound(&requests{})
	if len(l.digests)+len(l.index.subjects) > 0 {
		t.Errorf("%d digests and %d index entries remain", len(l.digests), len(l.index.subjects))
	}
	for i := range 3 {
		l.index.timeLeft = servertest.WaitTimeout
		if err := l.checkUnused(&purgeRequest{subject: fmt.Sprint("$O.b.C.stored", i)}); !errors.Is(err, errChunksInUse) {
			t.Errorf("the check of object %d returned %v", i, err)
		}
	}
}

func TestARenameDoesNotReadTheObject(t *testing.T) {
	const size, chunkSize = 1 << 20, 1 << 10
	renames := map[string]func(*fixture, string) error{"go": (*fixture).renameLikeGo, "rust": (*fixture).renameLikeRust}
	for name, rename := range renames {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			meta := jetstream.ObjectMeta{Name: "x", Opts: &jetstream.ObjectMetaOptions{ChunkSize: chunkSize}}
			_, err := f.objects.Put(servertest.Context(t), meta, bytes.NewReader(make([]byte, size)))
			must(t, err)
			f.guard()
			must(t, rename(f, "x"))
			must(t, rename(f, "x-renamed"))
			if read := f.counted.bytes.Load(); read > 8*chunkSize {
				t.Errorf("two renames read %d bytes", read)
			}
		})
	}
}

func TestOldChunksAreVerifiedAndProtected(t *testing.T) {
	f := newFixture(t).guard()
	storedAt := time.Now().AddDate(-1, 0, 0).UnixNano()
	must(t, f.bucket.store.StoreRawMsg("$O.b.C.old", nil, []byte("a"), 1, storedAt, 0, false))
	wrongDigest := fmt.Appendf(nil, `{"nuid":"old","size":1,"chunks":1,"digest":"SHA-256=%043d="}`, 0)
	if _, err := f.js.Publish(t.Context(), "$O.b.M.x", wrongDigest); err == nil {
		t.Error("a record with a wrong digest was stored")
	}
	_, err := f.js.Publish(t.Context(), "$O.b.M.x", []byte(`{"nuid":"old","size":1,"chunks":1}`))
	must(t, err)
	if f.purge("$O.b.C.old") == nil {
		t.Error("the chunks of a stored object were purged")
	}
}

func TestAnInterruptedRenameLosesNoObject(t *testing.T) {
	operations := map[string]func(f *fixture, name string) error{
		"put": func(f *fixture, name string) error {
			_, err := f.objects.PutString(f.Context(), name, "new")
			return err
		},
		"delete": func(f *fixture, name string) error { return f.objects.Delete(f.Context(), name) },
	}
	for verb, operation := range operations {
		for changed, other := range map[string]string{"from": "to", "to": "from"} {
			t.Run(verb+"/"+changed, func(t *testing.T) {
				f := newFixture(t)
				info, err := f.objects.PutString(t.Context(), "from", "old")
				must(t, err)
				f.putChunksFirst(20)
				info.Name = "to"
				must(t, f.publishRecord(*info))

				must(t, operation(f.guard(), changed))
				chunks := "$O.b.C." + info.NUID
				if f.bucket.countMessages(chunks) == 0 {
					t.Fatalf("the chunks of %q were purged", other)
				}
				must(t, operation(f, other))
				if f.bucket.countMessages(chunks) > 0 {
					t.Error("the chunks have outlived their last name")
				}
			})
		}
	}
}

// The test runs the rounds itself, and makes each record take a whole step to read.
func TestALongSearchDelaysNoClient(t *testing.T) {
	const objects = 5
	f := newFixture(t)
	_, err := f.upload("", "unused")
	must(t, err)
	f.putChunksFirst(objects)
	f.guard().bucket.running = true
	f.counted.onRecord = func() { <-time.After(searchStep) }
	l := f.bucket.newLeader()
	var work requests
	send := func(request func() error) <-chan error {
		answer, waiting := make(chan error, 1), len(work.records)+len(work.purges)
		go func() { answer <- request() }()
		servertest.WaitUntil(t, "the request arrives", func() bool {
			l.takeQueue(&work)
			return len(work.records)+len(work.purges) > waiting
		})
		return answer
	}
	purged := send(func() error { return f.purge("$O.b.C.unused") })
	l.decideRound(&work)

	info, err := f.upload("x", "new")
	must(t, err)
	stored := send(func() error { return f.publishRecord(info) })
	work.purges[0].arrivedAt = time.Now().Add(-2 * maxPurgeWait)
	l.decideRound(&work)
	must(t, errors.Join(<-stored, <-purged))
	if f.bucket.countMessages("$O.b.C.unused") == 0 {
		t.Fatal("the chunks were purged before the search had ended")
	}

	for range objects {
		l.decideRound(&work)
	}
	if f.bucket.countMessages("$O.b.C.unused") > 0 {
		t.Error("the chunks remain after the search")
	}
}

// uploadUnhashed stores an upload that takes several rounds to hash, and returns its record.
func (f *fixture) uploadUnhashed() []byte {
	chunk := make([]byte, 512<<10)
	count := maxHashedPerRound/len(chunk) + 1
	for range count {
		_, err := f.js.Publish(f.Context(), "$O.b.C.large", chunk)
		must(f.T, err)
	}
	return fmt.Appendf(nil, `{"nuid":"large","size":%d}`, count*len(chunk))
}

func TestAPostponedRecordIsNotOvertakenWithinItsObject(t *testing.T) {
	f := newFixture(t)
	large := f.uploadUnhashed()
	f.guard()
	subjects, bodies := []string{"$O.b.M.x", "$O.b.M.x", "$O.b.M.x"}, [][]byte{nil, large, []byte("later")}
	if refusals := f.sendWhileStreamIsStalled(len(subjects), func(i int, reply string) {
		must(t, f.js.Conn().PublishRequest(subjects[i], reply, bodies[i]))
	}); len(refusals) > 0 {
		t.Fatal(refusals)
	}
	last, err := f.stream.GetLastMsgForSubject(t.Context(), "$O.b.M.x")
	must(t, err)
	if string(last.Data) != "later" {
		t.Errorf("the object's last record is %s", last.Data)
	}
}

func TestAChunkThatIsRemovedAfterHashingIsNoticed(t *testing.T) {
	f := newFixture(t)
	large := f.uploadUnhashed()
	reads := 0
	f.guard().counted.onChunk = func() {
		if reads++; reads == 3 {
			_, _ = f.counted.RemoveMsg(1)
		}
	}
	if _, err := f.js.Publish(t.Context(), "$O.b.M.x", large); err == nil {
		t.Error("the record was stored without its first chunk")
	}
}

// With several replicas, a purge is applied some time after the guard has let it through.
func TestARecordCannotNameChunksWhosePurgeIsOnItsWay(t *testing.T) {
	f := newFixture(t)
	proposed := make(chan *seam.Call, 1)
	must(t, seam.Intercept(f.srv, server.JSApiStreamPurge, func(c *seam.Call) { proposed <- c }))
	f.guard().bucket.running = true // the test runs the rounds, so that no timer takes the purge for applied
	l := f.bucket.newLeader()
	decide := func(request func() error) <-chan error {
		answer := make(chan error, 1)
		go func() { answer <- request() }()
		var work requests
		servertest.WaitUntil(t, "the request arrives", func() bool {
			l.takeQueue(&work)
			return len(work.records)+len(work.purges) > 0
		})
		l.decideRound(&work)
		return answer
	}
	info, err := f.upload("x", "nuid")
	must(t, err)
	publish := func() error { return f.publishRecord(info) }
	purged := decide(func() error { return f.purge("$O.b.C.nuid") })
	if <-decide(publish) == nil {
		t.Error("the record was stored")
	}
	(<-proposed).Proceed()
	must(t, <-purged)

	_, err = f.upload("x", "nuid") // a client may use the NUID again
	must(t, err)
	must(t, <-decide(publish))
}

func TestTheGoroutineEndsWithTheStream(t *testing.T) {
	f := newFixture(t).guard()
	f.putChunksFirst(1)
	must(t, f.js.DeleteObjectStore(t.Context(), "b"))
	servertest.WaitUntil(t, "the goroutine ends", func() bool {
		f.bucket.mu.Lock()
		defer f.bucket.mu.Unlock()
		return !f.bucket.running
	})
}
