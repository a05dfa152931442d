package space

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

const (
	// A reason to return must last so long. That also gives the routes time to come up.
	steady = 2 * time.Second
	// If the node steps out again within relapse, its room must last twice as long as before, up to maxSteady.
	relapse, maxSteady = 10 * time.Minute, 2 * time.Minute
	// The others list their files for an answer.
	listWithin = 3 * time.Second
)

// An Absence keeps a node without room from starting its server. It outlasts the restarts in one process.
type Absence struct {
	out      bool
	patience time.Duration // for which the room must last
	returned time.Time
	growth   int64 // of this node's store when it catches up; negative after a purge
}

// Begin notes that the node has stepped out.
func (a *Absence) Begin() {
	if time.Since(a.returned) > relapse {
		a.patience = 0
	}
	a.out, a.patience, a.growth = true, min(max(2*a.patience, steady), maxSteady), 0
}

// Wait returns when the node has room to catch up, or the others need it. because gets the reason for the wait.
func (a *Absence) Wait(ctx context.Context, c Config, connect streams.Connector, because func(string)) error {
	v := c.Volume()
	wouldStay := !v.Exhausted() || c.ClusterSize() < 3
	if !a.out && wouldStay {
		return nil
	}
	because(v.shortage())
	defer because("")
	nc, stop, err := connect()
	if err != nil {
		return err
	}
	defer stop()
	for lacked, spared := time.Now(), time.Now(); ; {
		began := time.Now()
		said := c.ask(ctx, nc, question{Streams: true}, listWithin, func(answers) bool { return false })
		v = c.Volume()
		hasRoom, needed := a.judge(c, v, said)
		if !hasRoom {
			lacked = time.Now()
		}
		if !needed {
			spared = time.Now()
		}
		if began.Sub(lacked) >= max(a.patience, steady) || began.Sub(spared) >= steady {
			a.out, a.returned = false, time.Now()
			return ctx.Err()
		}
		because(fmt.Sprintf("this node stays out until its disk has space: %d MiB are free, and it needs %d MiB to "+
			"catch up; purge or delete streams, remove other files, or enlarge the disk", v.Free>>20, a.wants(v)>>20))
		if !await.Sleep(ctx, interval) {
			return ctx.Err()
		}
	}
}

// wants is the free space with which the node returns. Even a purge needs some.
func (a *Absence) wants(v Volume) int64 { return max(v.ample()+a.growth, v.Reserve()/64) }

// judge finds the two reasons to return. A node that would fill its disk while it catches up is of no use to a quorum.
func (a *Absence) judge(c Config, v Volume, said answers) (hasRoom, needed bool) {
	own, growth := c.compare(said)
	informed := slices.ContainsFunc(said, func(s answer) bool { return s.Current })
	if informed || growth > max(a.growth, 0) { // a node that is behind may not know all streams
		a.growth = growth
	}
	able := withRoom(said.reports())
	if a.out { // only a lost quorum calls it back, or it would come and go
		able, own = said.nodes(), slices.DeleteFunc(own, Stream.mayStop)
	}
	spared := c.needed(v, own, able) == ""
	a.out = a.out || spared
	return v.Free >= a.wants(v), !spared && a.growth < v.Free
}

// compare returns the streams that this node must have, and how much larger they are on the others.
func (c Config) compare(said answers) (own []Stream, growth int64) {
	largest := map[string]Stream{}
	for _, a := range said {
		for _, s := range a.Streams {
			if s.Bytes >= largest[c.folder(s)].Bytes {
				largest[c.folder(s)] = s
			}
		}
	}
	for folder, s := range largest {
		theirs := s.Bytes
		s.Bytes = sizeOf(folder)
		if theirs == 0 { // no other replica has answered
			theirs = s.Bytes
		}
		own, growth = append(own, s), growth+theirs
	}
	for _, account := range []string{streams.AccountBus, streams.AccountControl} { // with the deleted streams
		growth -= sizeOf(c.folder(Stream{Account: account}))
	}
	return own, growth
}
