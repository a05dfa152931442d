package compare

import (
	"fmt"

	"github.com/unibus/unibus/sut/membershipd/internal/diverged"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// This file saves the messages that a replica is about to lose in a repair, so that the operator can inspect and
// republish them. Package diverged writes the files.

// quarantine saves the stream's messages at seqs in a new file, except for the messages that quarantineDisputed has
// saved already. It returns the zero File if there is nothing to save. For a consumer, it logs the state instead.
func (c *Comparer) quarantine(r *replica, seqs seqset.Set) (diverged.File, error) {
	if r.isConsumer() {
		resp, err := r.survey(fullSurvey)
		c.Log.Warn("the state of a consumer's replica that differs", "what", r.name, "deliveries", resp.End,
			"unacknowledged", resp.Outstanding[:min(len(resp.Outstanding), maxSpans)])
		return diverged.File{}, err
	}
	if seqs = seqs.Without(r.quarantinedSeqs); len(seqs) == 0 {
		return diverged.File{}, nil
	}
	defer c.QuarantineDir.Refresh()
	f, err := c.QuarantineDir.Write(r.asset, diverged.StoredMessages(r.Member, seqs))
	if err != nil {
		return f, fmt.Errorf("save the messages that only this replica has: %w", err)
	}
	return f, nil
}

// quarantineDisputed saves messages that await the operator's decision, so that the operator can read them. The file
// also protects them from the leader's log, which the replica keeps applying and which may delete their sequences.
func (c *Comparer) quarantineDisputed(r *replica, seqs seqset.Set) error {
	_, err := c.quarantine(r, seqs)
	if err == nil {
		r.disputeSaved = true
		r.quarantinedSeqs = seqset.Union(r.quarantinedSeqs, seqs)
	}
	return err
}
