package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/unibus/unibus/sut/membershipd/access"
)

// This file keeps a restore from corrupting the streams that mirror or source a restored stream (its dependents).
//
// A restore takes a stream back to an earlier sequence, and gives it a new identity. A mirror that is further ahead
// keeps the messages that are gone, skips as many new ones, and reports no lag. A source sees the new identity, and
// copies the whole stream a second time. So a dependent must be restored together with its origin, or be removed first.

// checkDependents fails if a stream that stays as it is would copy a restored stream wrongly.
func (r *restoration) checkDependents(ctx context.Context) error {
	if len(r.streams) == 0 {
		return nil
	}
	var staying []existingStream
	err := retryFor(ctx, responseTimeout, func() error {
		staying = nil
		return listStreams(ctx, r.client, func(streams []existingStream, silent []string) {
			staying = append(staying, streams...)
			for _, name := range slices.DeleteFunc(silent, r.isChosen) {
				r.warn(fmt.Sprintf("stream %s does not respond; if it mirrors or sources a restored stream, restore it too",
					name))
			}
		})
	})
	if err != nil {
		return err
	}
	for _, dependent := range staying {
		for _, o := range dependent.Config.origins() {
			if i := indexOf(r.streams, o.Name); i >= 0 && !r.isChosen(dependent.Config.Name) {
				err = errors.Join(err, r.checkDependent(dependent, o, r.streams[i]))
			}
		}
	}
	for name := range r.toReplace {
		err = errors.Join(err, r.checkSites(ctx, name))
	}
	return err
}

// isChosen reports whether this run or an earlier one restores the stream.
func (r *restoration) isChosen(name string) bool {
	return indexOf(r.streams, name) >= 0 || indexOf(r.restoredEarlier, name) >= 0
}

// checkDependent checks one stream that copies the restored stream s through o.
func (r *restoration) checkDependent(dependent existingStream, o origin, s Stream) error {
	name := dependent.Config.Name
	// The dependent of a stream that is replaced can advance until the fence. That of a deleted stream cannot.
	_, replaced := r.toReplace[s.Name]
	advice := ""
	if indexOf(r.b.Streams, name) >= 0 {
		advice = fmt.Sprintf("restore it too with --stream %s --replace %[1]s, or ", name)
	}
	if dependent.Config.Mirror != nil {
		if !replaced && dependent.State.Last <= s.Last {
			return nil
		}
		return fmt.Errorf("stream %s mirrors %s, and would skip new messages: %sback it up, delete it, and create it "+
			"again afterwards", name, s.Name, advice)
	}
	if hasCopiedNothing := !replaced && dependent.State.Last == 0; hasCopiedNothing || o.OptStartSeq > s.Last {
		return nil
	}
	return fmt.Errorf("stream %s sources %s, and would copy its messages again: %sremove that source, and add it again "+
		"afterwards with opt_start_seq %d", name, s.Name, advice, s.Last+1)
}

// checkSites fails if a second site mirrors the stream.
func (r *restoration) checkSites(ctx context.Context, stream string) error {
	// A consumer that does not respond is no obstacle, because prepareUpload leaves the sites' consumers out anyway.
	sites, _ := findConsumers(ctx, r.client, stream, func(c *consumerInfo) bool { return c.feedsSite(stream) })
	if len(sites) == 0 {
		return nil
	}
	return fmt.Errorf("the site %s mirrors stream %s, and would skip new messages: remove that mirror with 'nats "+
		"consumer rm %[2]s %[1]s' here and 'nats stream rm %[2]s' there, and add it again afterwards", sites[0].Name, stream)
}

// feedsSite reports whether "membershipd mirror add" has created the consumer for a second site.
func (c *consumerInfo) feedsSite(stream string) bool {
	return c.config.DeliverSubject == access.MirrorSubject(c.Name, stream)
}

// dropSiteConsumers removes the consumers that feed second sites. How far such a site has mirrored the stream cannot
// be known here. Without its consumer, the mirror reports that it is not connected, instead of skipping messages.
func (c *streamContents) dropSiteConsumers() {
	c.consumers = slices.DeleteFunc(c.consumers, func(consumer *consumerInfo) bool {
		feedsSite := consumer.feedsSite(c.config.Name)
		if feedsSite {
			c.note("is no longer mirrored at the site %s: delete the mirror there, and run 'membershipd mirror add' again",
				consumer.Name)
		}
		return feedsSite
	})
}
