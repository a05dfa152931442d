//go:build long

package membershipd

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
)

var (
	allPairs  = flag.Bool("all-pairs", false, "play the whole table of settings, and not only its first row")
	pairsSeed = flag.Uint64("pairs-seed", 1, "of that table")
)

const (
	writeEvery = 10 * time.Millisecond
	rowsAtOnce = 5
)

// removers are the settings that remove messages, as fields of a configuration. A row has one value of each.
var removers = [][]string{
	{`"retention":"limits"`, `"retention":"workqueue"`, `"retention":"interest"`},
	{`"max_msgs_per_subject":3`, `"max_msgs_per_subject":1`, `"max_msgs_per_subject":-1`},
	{`"max_msgs":-1`, `"max_msgs":150`, `"max_bytes":20000`},
	{`"discard":"old"`, `"discard":"new"`, `"discard":"new","discard_new_per_subject":true`},
	{`"max_age":0`, `"max_age":5000000000`},
	{`"allow_msg_ttl":true`, `"allow_msg_ttl":false`, `"allow_msg_ttl":true,"subject_delete_marker_ttl":1000000000`},
	{`"allow_rollup_hdrs":false`, `"allow_rollup_hdrs":true`, `"allow_msg_schedules":true`},
	{`"storage":"file"`, `"compression":"s2"`, `"storage":"memory"`},
	{`"mirror":null`, `"mirror":{}`, `"sources":[{}]`},
}

type settingsRow []string

func (r settingsRow) config(t *testing.T) (cfg jetstream.StreamConfig) {
	if err := json.Unmarshal([]byte("{"+strings.Join(r, ",")+"}"), &cfg); err != nil {
		t.Fatal(err)
	}
	return cfg
}

func serverAccepts(cfg jetstream.StreamConfig) bool {
	switch {
	case cfg.DiscardNewPerSubject && cfg.MaxMsgsPerSubject < 0:
		return false
	case cfg.Mirror != nil && cfg.Discard == jetstream.DiscardNew &&
		(cfg.MaxMsgs > 0 || cfg.MaxBytes > 0 || cfg.DiscardNewPerSubject): // the daemon refuses such a mirror
		return false
	case cfg.AllowMsgSchedules:
		return cfg.Mirror == nil && cfg.Sources == nil && cfg.Discard == jetstream.DiscardOld
	}
	return cfg.Mirror == nil || cfg.SubjectDeleteMarkerTTL == 0
}

// tableOfPairs returns rows among which each possible pair of values occurs. The first row has the first values.
func tableOfPairs(t *testing.T) (rows []settingsRow) {
	possible := []settingsRow{nil}
	for _, values := range removers {
		var longer []settingsRow
		for _, row := range possible {
			for _, v := range values {
				longer = append(longer, append(slices.Clip(row), v))
			}
		}
		possible = longer
	}
	if !*allPairs {
		return possible[:1]
	}
	possible = slices.DeleteFunc(possible, func(r settingsRow) bool { return !serverAccepts(r.config(t)) })
	covered := map[[2]string]bool{}
	adds := func(row settingsRow) (pairs [][2]string) {
		for i, a := range row {
			for _, b := range row[:i] {
				if !covered[[2]string{a, b}] {
					pairs = append(pairs, [2]string{a, b})
				}
			}
		}
		return pairs
	}
	next := possible[0]
	rand.New(rand.NewPCG(*pairsSeed, 0)).Shuffle(len(possible), func(i, k int) {
		possible[i], possible[k] = possible[k], possible[i]
	})
	for len(adds(next)) > 0 {
		rows = append(rows, next)
		for _, pair := range adds(next) {
			covered[pair] = true
		}
		next = slices.MaxFunc(possible, func(a, b settingsRow) int { return len(adds(a)) - len(adds(b)) })
	}
	return rows
}

// TestNoHealingWithoutAFault writes to a stream for each row, while the nodes compare its replicas every second.
func TestNoHealingWithoutAFault(t *testing.T) {
	c := startedCluster(t, func(c *Config) { c.ScrubInterval = time.Second })
	writes := 500
	if *allPairs {
		writes = 3500 // outlasts the interval of the quick checks
	}
	var rows sync.WaitGroup
	turns := make(chan struct{}, rowsAtOnce)
	for i, row := range tableOfPairs(t) {
		turns <- struct{}{}
		rows.Go(func() {
			defer func() { <-turns }()
			cfg := row.config(t)
			cfg.Name, cfg.Replicas = fmt.Sprintf("row%02d", i), 3
			t.Run(cfg.Name, func(t *testing.T) {
				t.Log(row)
				(&comparedStream{T: t, c: c, cfg: cfg}).playRow(writes)
			})
		})
	}
	rows.Wait()
}

func (s *comparedStream) playRow(writes int) {
	s.connect(0)
	s.createWithOrigin()
	defer s.work("a", ".a.*").Stop()
	defer s.work("b", ".b.*").Stop()
	var visits sync.WaitGroup
	defer visits.Wait()
	ctx, stop := context.WithCancel(s.Context())
	defer stop()
	if s.cfg.Retention == jetstream.InterestPolicy {
		visits.Go(func() { s.visit(ctx) })
	}
	began := time.Now()
	for i := range writes {
		await.Sleep(ctx, time.Until(began.Add(time.Duration(i)*writeEvery)))
		s.must(s.js.Conn().PublishMsg(s.drawMessage(i))) // a full stream may refuse it
		s.wantNoAlarm(0, 1, 2)
	}
	last := func() uint64 { return s.member(0, "").Store().State().LastSeq }
	untilTrue(s, "the stream has taken writes", func() bool { return last() > 100 })
	s.Log(last(), "writes were stored")
}

// createWithOrigin also deletes the streams after the test.
func (s *comparedStream) createWithOrigin() {
	origin := jetstream.StreamConfig{Name: "to" + s.cfg.Name, Subjects: []string{s.cfg.Name + ".>"},
		Replicas: 1, Storage: jetstream.MemoryStorage, AllowMsgTTL: true, AllowRollup: true}
	all := []*jetstream.StreamConfig{&origin, &s.cfg}
	switch {
	case s.cfg.Mirror != nil:
		s.cfg.Mirror.Name = origin.Name
	case s.cfg.Sources != nil:
		s.cfg.Sources[0].Name = origin.Name
	default:
		s.cfg.Subjects, all = origin.Subjects, all[1:]
	}
	for _, cfg := range all {
		_, err := PatientJetStream{s.js}.CreateStream(s.Context(), *cfg)
		s.must(err)
		s.Cleanup(func() { _ = s.js.Conn().Publish("$JS.API.STREAM.DELETE."+cfg.Name, nil) })
	}
}

// work acknowledges out of order, and leaves a backlog.
func (s *comparedStream) work(name, filter string) jetstream.ConsumeContext {
	consumer, err := PatientJetStream{s.js}.CreateConsumer(s.Context(), s.cfg.Name,
		jetstream.ConsumerConfig{Durable: name, FilterSubject: s.cfg.Name + filter})
	s.must(err)
	worker, err := consumer.Consume(func(m jetstream.Msg) {
		time.AfterFunc(rand.N(6*time.Second), func() { _ = m.Ack() })
	})
	s.must(err)
	return worker
}

// visit has consumers come and go. Each replica removes by itself what only such a consumer has needed.
func (s *comparedStream) visit(ctx context.Context) {
	for await.Sleep(ctx, 5*time.Second) {
		_, _ = s.js.CreateConsumer(ctx, s.cfg.Name, jetstream.ConsumerConfig{DeliverPolicy: jetstream.DeliverNewPolicy,
			InactiveThreshold: 3 * time.Second})
	}
}

// drawMessage uses each subject about six times within 2.4 s, and then never again. So a difference stays.
func (s *comparedStream) drawMessage(i int) *nats.Msg {
	key := i/6 + rand.N(40)
	m := nats.NewMsg(fmt.Sprintf("%s.%c.%d", s.cfg.Name, "ab"[key%2], key))
	m.Data = make([]byte, rand.N(100))
	if s.cfg.AllowMsgTTL && rand.N(2) == 0 {
		m.Header.Set(server.JSMessageTTL, "1s")
	}
	switch {
	case rand.N(10) > 0:
	case s.cfg.AllowMsgSchedules:
		m.Header.Set(server.JSSchedulePattern, "@at "+time.Now().Add(time.Second).Format(time.RFC3339Nano))
		m.Header.Set(server.JSScheduleTarget, m.Subject)
		m.Subject += "-later"
	case s.cfg.AllowRollup:
		m.Header.Set(server.JSMsgRollup, server.JSMsgRollupSubject)
	}
	return m
}
