package backup

import (
	"context"
	"encoding/json"
	"maps"

	"github.com/nats-io/nats-server/v2/server"
)

// A restore fences streams as a move does, but with stages and subject prefixes of its own. The
// stream may carry the fence of a move as well, which the restore preserves like any other setting.

// withFence returns a stream's settings with the fence of a restore. For the zero stamp, it returns
// them without that fence.
func withFence(settings json.RawMessage, st stamp) (json.RawMessage, error) {
	s := &site{Raw: settings}
	if err := s.parse(); err != nil {
		return nil, err
	}
	fenced := s.stamp.stage.ofRestore()
	if !fenced && st.stage == serving {
		return settings, nil
	}
	if !fenced {
		s = &site{Raw: settings}
		if err := s.parseSettings(); err != nil {
			return nil, err
		}
	}
	changes := s.stamped(st)
	if _, marked := s.config.Metadata[stampKey]; marked {
		delete(s.config.Metadata, stampKey)
		changes["metadata"] = s.config.Metadata
	}
	if len(s.config.Description+st.String()) > server.JSMaxDescriptionLen {
		metadata := map[string]string{}
		maps.Copy(metadata, s.config.Metadata)
		metadata[stampKey] = st.String()
		changes["metadata"] = metadata
		changes["description"] = s.config.Description
	}
	return changes.set(settings)
}

// fenceSubject returns a subject that the stream has in that stage, or "" if it has no subjects.
func (c config) fenceSubject(st stage) string {
	if len(c.Subjects) == 0 {
		return ""
	}
	return st.prefix() + c.Subjects[0]
}

func (r *restoration) stamp(st stage) stamp { return stamp{stage: st, id: r.id, since: r.began} }

// setFence gives a stream the stamp, or lifts the fence of a restore for the zero stamp. An interrupt does
// not cut the update short, because the update might then take effect after the cleanup.
func (r *restoration) setFence(ctx context.Context, name string, st stamp) error {
	ctx = context.WithoutCancel(ctx)
	return insist(ctx, func() error {
		s, err := glimpse(ctx, r.c, name)
		if err != nil || st.stage == serving && !s.stamp.stage.ofRestore() {
			return err
		}
		settings, err := withFence(s.Raw, st)
		if err != nil {
			return err
		}
		return callWithin(ctx, glance, r.c, "STREAM.UPDATE."+name, settings, nil)
	})
}

// discardCopy deletes the fenced stream that this run or an earlier run has uploaded for s.
func (r *restoration) discardCopy(ctx context.Context, s Stream) error {
	return disposal{client: r.c, name: s.Name, uploaded: true, fenceSubject: s.config.fenceSubject(restoring),
		check: func(now *site) (uint64, error) {
			if !now.is(restoring) || now.exposed {
				return 0, errFenceLifted
			}
			return now.stamp.uploaded, nil // not s.Last: an earlier run may have used another backup
		}}.run(ctx)
}

// discardReplaced deletes a stream that --replace names. The saved file has its messages.
func (r *restoration) discardReplaced(ctx context.Context, name string) error {
	saved := r.saved.Streams[indexOf(r.saved.Streams, name)]
	return disposal{client: r.c, name: name, original: true, check: func(now *site) (uint64, error) {
		fenced := now.is(replacing) && now.stamp.id == r.id && !now.exposed
		if len(now.config.Subjects) > 0 && !fenced {
			return 0, errFenceLifted
		}
		r.displaced.Store(name, nil)
		return saved.Last, nil
	}}.run(ctx)
}
