package faults

import (
	"context"
	"errors"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// This file defines the operator action purge, which purges a stream during a test and records in the history what was
// removed, so that the checkers do not report those messages as lost. It implements the operation interface (op.go):
// prepare reads the initial state, perform makes the change, and probe reports whether the goal holds.
//
// Clients publish during the purge, so its exact extent is unknown. The recorded change therefore
// has two bounds: messages up to SureSeq must be gone, and messages up to LastSeq may be.

type purgeParams struct {
	Subject string `json:"subject" doc:"purge only this subject, which may have wildcards"`
	Keep    int    `json:"keep" doc:"keep this many of the newest messages"`
	Seq     int    `json:"seq" doc:"purge up to this sequence, and keep that message"`
}

func definePurge() Definition {
	return defineAction(Definition{
		Name: "purge", On: OnStream, Doc: "purges a stream: all messages, only the oldest, or only one subject",
		Mechanism: jetStreamMechanism + "the oldest message that is left must be a newer one",
	}, purgeParams{}, func(p purgeParams, c *console) (operation, error) {
		switch {
		case p.Keep < 0 || p.Seq < 0:
			return nil, errors.New("keep and seq must not be negative")
		case p.Keep > 0 && p.Seq > 0:
			return nil, errors.New("give keep or seq, not both")
		case p.Seq == 1:
			return nil, errors.New("seq 1 purges nothing: the message with that sequence is kept")
		case strings.ContainsAny(p.Subject, " \t\r\n"):
			return nil, errors.New("subject must not contain spaces")
		}
		return &purge{console: c, purgeParams: p}, nil
	})
}

type purge struct {
	*console // the action's access to the cluster and to the target stream
	purgeParams
	change history.Change // begun by prepare, and completed by probe
}

// prepare computes SureSeq, the sequence up to which the purge must remove messages regardless of
// what clients publish in the meantime.
//
// With "keep", the oldest count-keep messages must go. Their sequences may have gaps, so SureSeq is
// a lower bound that assumes there are none. For example, with 10 messages starting at sequence 5
// and keep 3, SureSeq is 11.
func (p *purge) prepare(ctx context.Context) error {
	return p.retry(ctx, func() error {
		oldest, before, err := p.oldest(ctx)
		if err != nil {
			return err
		}
		sureSeq := before.State.Last
		if p.Seq > 0 {
			sureSeq = min(sureSeq, uint64(p.Seq-1))
		}
		if p.Keep > 0 {
			count, err := p.count(ctx, before)
			if err != nil {
				return err
			}
			sureSeq = oldest - 1 + count - min(count, uint64(p.Keep))
		}
		p.change = history.Change{Kind: history.ChangePurged, Subject: p.Subject, FirstSeq: oldest, SureSeq: sureSeq}
		return nil
	})
}

// oldest returns the sequence of the first message that matches the subject filter, and the stream
// info. If no message matches, it returns the next sequence that the stream will assign.
func (p *purge) oldest(ctx context.Context) (uint64, jetStreamInfo, error) {
	now, err := p.fetchInfo(ctx)
	if err != nil || p.Subject == "" {
		// A stream that never had a message reports the first sequence 0.
		return max(now.State.First, 1), now, err
	}
	var found struct{ Message struct{ Seq uint64 } }
	err = p.requestOnce(ctx, p.apiRequest("STREAM.MSG.GET", map[string]any{"seq": 1, "next_by_subj": p.Subject}, &found))
	if hasCode(err, codeNoMessage) {
		return now.State.Last + 1, now, nil
	}
	return found.Message.Seq, now, err
}

// count returns a lower bound on the number of messages that match the subject filter.
func (p *purge) count(ctx context.Context, stream jetStreamInfo) (count uint64, err error) {
	if p.Subject == "" {
		return stream.State.Messages, nil
	}
	err = p.requestOnce(ctx, p.apiRequest("STREAM.INFO", map[string]string{"subjects_filter": p.Subject}, &stream))
	for _, n := range stream.State.Subjects {
		count += n
	}
	return count, err
}

// perform sends the purge, waits until probe sees its effect, and records p.change in the history.
func (p *purge) perform(ctx context.Context) error {
	body := map[string]any{"filter": p.Subject, "keep": p.Keep, "seq": p.Seq}
	return p.apply(ctx, p.apiRequest("STREAM.PURGE", body, nil), p.probe, &p.change)
}

// probe checks that no matching message up to SureSeq is left. It then records in LastSeq how far
// the purge may have reached.
func (p *purge) probe(ctx context.Context) (Observation, error) {
	oldest, now, err := p.oldest(ctx)
	if err != nil {
		return Observation{}, err
	}
	purged := oldest > p.change.SureSeq
	if purged {
		p.change.LastSeq = oldest - 1
		if p.Seq > 0 { // the purge cannot have removed p.Seq or a later message
			p.change.LastSeq = min(oldest, uint64(p.Seq)) - 1
		}
	}
	// TrimSuffix omits " of " if there is no subject filter.
	return probeResult(purged, "%s has %d messages up to sequence %d, and none%s before %d", p.targetName(),
		now.State.Messages, now.State.Last, strings.TrimSuffix(" of "+p.Subject, " of "), oldest)
}
