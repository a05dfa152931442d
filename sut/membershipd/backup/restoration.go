package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/unibus/unibus/sut/membershipd/control"
)

// restoration is one restore of a backup:
//
//	preflight -> trial -> probe -> save what is replaced -> its trial -> streams -> access -> verify
//	                                                after an error: take everything back
type restoration struct {
	b        *File
	c        *control.Client
	choice   Choice
	progress Progress
	changes  []string

	streams     []Stream         // in the order of their restore
	existing    map[string]live  // those that are replaced
	probed      map[string]int64 // the storage that the cluster has granted, by kind of stream
	begun       []string         // streams that may have changed
	restored    []*cargo
	access, had control.File      // wanted, and what the cluster had
	settings    []control.Setting // to write
	hadSettings []control.Setting // those that are overwritten
	deleted     []string          // users of the backup who were deleted since
}

// plan finds out what must change, and whether it can.
func (r *restoration) plan(ctx context.Context) error {
	if err := r.preflight(ctx); err != nil {
		return err
	}
	if len(r.streams) > 0 && (r.choice.DryRun || len(r.existing) > 0) {
		if err := try(ctx, r.streams, nil); err != nil {
			return fmt.Errorf("the trial in %s failed: %w", os.TempDir(), err)
		}
	}
	for _, s := range r.streams {
		if s.ignoredTTLs > 0 {
			r.warn(ignoredTTLNote(s.Name, s.ignoredTTLs))
		}
		if old, exists := r.existing[s.Name]; exists {
			r.changes = append(r.changes, fmt.Sprintf("~ stream %s: %d messages -> %s", s.Name, old.State.Messages, s))
		} else {
			r.changes = append(r.changes, fmt.Sprintf("+ stream %s: %s", s.Name, s))
		}
	}
	if !r.choice.Access {
		return nil
	}
	err := r.planSettings(ctx)
	if err != nil {
		return err
	}
	if r.had, err = r.c.Export(ctx); err != nil {
		return err
	}
	deleted := map[string]bool{}
	if !r.choice.DeletedUsers {
		names, err := r.c.DeletedUsers(ctx)
		if err != nil {
			return err
		}
		for _, name := range names {
			if _, saved := r.b.Access.Users[name]; saved {
				r.deleted, deleted[name] = append(r.deleted, name), true
			}
		}
	}
	r.access = mergeAccess(r.b.Access, r.had, deleted)
	return r.c.ApplyFile(ctx, r.access, control.ApplyOptions{DryRun: true}, func(s control.Step) {
		r.changes = append(r.changes, s.Text)
	})
}

func (r *restoration) planSettings(ctx context.Context) error {
	all, err := r.c.List(ctx)
	if err != nil {
		return err
	}
	have := map[string]control.Setting{}
	for _, s := range all {
		have[s.Name] = s
	}
	for _, s := range r.b.Settings {
		old, exists := have[s.Name]
		if exists && old.Value == s.Value {
			continue
		}
		if exists {
			r.hadSettings = append(r.hadSettings, old)
		}
		r.settings = append(r.settings, s)
		r.changes = append(r.changes, fmt.Sprintf("~ setting %s: %s", s.Name, s.Value))
	}
	return nil
}

// mergeAccess returns what a restore writes. Deleted users stay deleted, and users who exist stay as
// they are: another person may have the name.
func mergeAccess(saved, have control.File, deleted map[string]bool) control.File {
	out := control.File{Roles: saved.Roles, Users: map[string]control.FileUser{}, Rooms: map[string]control.FileRoom{}}
	for name, u := range saved.Users {
		if _, exists := have.Users[name]; !exists && !deleted[name] {
			out.Users[name] = u
		}
	}
	gone := func(user string) bool {
		_, exists := have.Users[user]
		_, restored := out.Users[user]
		return !exists && !restored
	}
	for name, room := range saved.Rooms {
		if gone(room.Owner) {
			now, exists := have.Rooms[name]
			if !exists {
				continue
			}
			room.Owner = now.Owner
		}
		room.Members = maps.Clone(room.Members)
		maps.DeleteFunc(room.Members, func(user, _ string) bool { return gone(user) })
		out.Rooms[name] = room
	}
	return out
}

// secure saves the streams that are replaced. It fails unless the cluster takes the new streams, and
// would take the saved ones back.
func (r *restoration) secure(ctx context.Context) (*File, error) {
	for _, s := range r.streams {
		storage := s.footprint()
		if old, exists := r.existing[s.Name]; exists && old.Config.Storage == s.config.Storage {
			storage -= max(old.State.Bytes, old.Config.MaxBytes)
		}
		if err := r.probe(ctx, s, storage); err != nil {
			return nil, fmt.Errorf("the cluster does not take stream %s: %w", s.Name, err)
		}
	}
	names := slices.Sorted(maps.Keys(r.existing))
	saved, err := Create(ctx, r.c, r.choice.Replaced, names, r.b.recipients, r.progress)
	if err != nil {
		return nil, fmt.Errorf("the present streams cannot be saved: %w", err)
	}
	err = try(ctx, saved.Streams, nil)
	for _, s := range saved.Streams {
		if err == nil {
			if err = r.probe(ctx, s, 0); err != nil {
				err = fmt.Errorf("stream %s: %w", s.Name, err)
			}
		}
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("the present streams could not be brought back after an error: %w", err),
			saved.Close())
	}
	return saved, nil
}

// probe asks the cluster whether it takes the stream, unless it has taken one that demands as much.
func (r *restoration) probe(ctx context.Context, s Stream, storage int64) error {
	kind := fmt.Sprint(s.config.Storage, s.config.Replicas, s.config.Placement, max(s.largest, r.c.Conn().MaxPayload()))
	if taken, ok := r.probed[kind]; ok && storage <= taken {
		return nil
	}
	r.probed[kind] = max(storage, 0)
	return s.probe(ctx, r.c, storage)
}

func (r *restoration) run(ctx context.Context) error {
	var saved *File
	if len(r.existing) > 0 {
		var err error
		if saved, err = r.secure(ctx); err != nil {
			return fmt.Errorf("nothing was changed, because %w", err)
		}
		defer saved.Close() //nolint:errcheck // only read
	}
	err := r.change(ctx)
	for attempt := 1; err == nil; attempt++ { // a leader that fails too soon takes the messages along
		if err = r.verify(ctx, r.restored); err == nil {
			return nil
		}
		if r.serves(context.WithoutCancel(ctx)) {
			return fmt.Errorf("restored, but not verified: %w; the streams stay, because they may have new messages", err)
		}
		if attempt < copyAttempts && ctx.Err() == nil {
			if err = r.removeBegun(ctx); err == nil {
				err = r.change(ctx)
			}
		}
	}
	if e := r.takeBack(context.WithoutCancel(ctx), saved); e != nil {
		err = fmt.Errorf("%w; not everything could be taken back: %w", err, e)
		if saved != nil {
			err = fmt.Errorf("%w; the replaced streams are in %s", err, r.choice.Replaced)
		}
		return err
	}
	return fmt.Errorf("everything is as before: %w", err)
}

func (r *restoration) change(ctx context.Context) error {
	pass := beginPass(ctx, "restoring", sizeOf(r.streams), r.progress)
	r.restored = nil
	for i, s := range r.streams {
		if err := r.clear(ctx, s, r.streams[i+1:]); err != nil {
			return err
		}
		_, exists := r.existing[s.Name]
		c, err := r.unload(ctx, s, r.streams, exists, pass)
		r.restored = append(r.restored, c)
		if exists || c != nil && !inUse(err) && !denied(err) { // otherwise another client has just created it, or nobody
			r.begun = append(r.begun, s.Name)
		}
		if err != nil {
			return fmt.Errorf("stream %s: %w", s.Name, err)
		}
	}
	if !r.choice.Access {
		return nil
	}
	if err := r.apply(ctx, r.access, control.ApplyOptions{}); err != nil {
		return err
	}
	return r.put(ctx, r.settings)
}

// clear deletes early those of the later streams that stand in the way of s.
func (r *restoration) clear(ctx context.Context, s Stream, later []Stream) error {
	for _, next := range later {
		old, exists := r.existing[next.Name]
		if !exists || !s.config.hinderedBy(old.Config) || slices.Contains(r.begun, next.Name) {
			continue
		}
		r.begun = append(r.begun, next.Name)
		if err := remove(ctx, r.c, next.Name); err != nil {
			return fmt.Errorf("stream %s: delete it: %w", next.Name, err)
		}
	}
	return nil
}

func (r *restoration) removeBegun(ctx context.Context) (err error) {
	slices.Sort(r.begun)
	r.begun = slices.Compact(r.begun)
	for _, name := range r.begun {
		if e := remove(ctx, r.c, name); e != nil {
			err = errors.Join(err, fmt.Errorf("stream %s: %w", name, e))
		}
	}
	return err
}

// takeBack returns the cluster to what it had. Only settings that it did not have stay.
func (r *restoration) takeBack(ctx context.Context, saved *File) error {
	all := []error{r.removeBegun(ctx)} // all go first: they may have each other's subjects
	if saved != nil {
		changed := slices.DeleteFunc(inOrder(saved.Streams), func(s Stream) bool {
			_, begun := slices.BinarySearch(r.begun, s.Name)
			return !begun
		})
		pass := beginPass(ctx, "restoring", sizeOf(changed), r.progress)
		var back []*cargo
		for _, s := range changed {
			if c, err := r.unload(ctx, s, changed, true, pass); err != nil {
				all = append(all, fmt.Errorf("stream %s: %w", s.Name, err))
			} else {
				back = append(back, c)
			}
		}
		all = append(all, r.verify(ctx, back))
	}
	if r.choice.Access {
		all = append(all, r.put(ctx, r.hadSettings),
			r.apply(ctx, r.had, control.ApplyOptions{Prune: true, Among: &r.access}))
	}
	return errors.Join(all...)
}

func (r *restoration) apply(ctx context.Context, f control.File, o control.ApplyOptions) error {
	return insist(ctx, func() error { return r.c.ApplyFile(ctx, f, o, func(control.Step) {}) })
}

func (r *restoration) put(ctx context.Context, settings []control.Setting) error {
	for _, s := range settings {
		if err := insist(ctx, func() error {
			_, err := r.c.Put(ctx, s.Name, s.Value, nil)
			return err
		}); err != nil {
			return fmt.Errorf("setting %s: %w", s.Name, err)
		}
	}
	return nil
}
