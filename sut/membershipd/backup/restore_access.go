package backup

import (
	"context"
	"fmt"
	"maps"

	"github.com/unibus/unibus/sut/membershipd/control"
)

// An accessPlan lists the users, roles, rooms and settings that a restore writes.
type accessPlan struct {
	file     control.File
	settings []control.Setting
	deleted  []string // users of the backup who were deleted since, and stay deleted
	changes  []string // for the user
}

// planAccess compares the backup's access data with the cluster's. It changes nothing.
func planAccess(ctx context.Context, c *control.Client, b *File, choice Choice) (p accessPlan, _ error) {
	if err := p.addSettings(ctx, c, b.Settings); err != nil {
		return p, err
	}
	had, err := c.Export(ctx)
	if err != nil {
		return p, err
	}
	deleted := map[string]bool{}
	if !choice.DeletedUsers {
		names, err := c.DeletedUsers(ctx)
		if err != nil {
			return p, err
		}
		for _, name := range names {
			if _, saved := b.Access.Users[name]; saved {
				p.deleted, deleted[name] = append(p.deleted, name), true
			}
		}
	}
	p.file = mergeAccess(b.Access, had, deleted)
	err = c.ApplyFile(ctx, p.file, control.ApplyOptions{DryRun: true}, func(s control.Step) {
		p.changes = append(p.changes, s.Text)
	})
	return p, err
}

func (p *accessPlan) addSettings(ctx context.Context, c *control.Client, saved []control.Setting) error {
	all, err := c.List(ctx)
	if err != nil {
		return err
	}
	have := map[string]control.Setting{}
	for _, s := range all {
		have[s.Name] = s
	}
	for _, s := range saved {
		if old, exists := have[s.Name]; exists && old.Value == s.Value {
			continue
		}
		p.settings = append(p.settings, s)
		p.changes = append(p.changes, fmt.Sprintf("~ setting %s: %s", s.Name, s.Value))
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

// apply writes the planned changes.
func (p accessPlan) apply(ctx context.Context, c *control.Client) error {
	if err := retry(ctx, func() error {
		return c.ApplyFile(ctx, p.file, control.ApplyOptions{}, func(control.Step) {})
	}); err != nil {
		return err
	}
	for _, s := range p.settings {
		if err := retry(ctx, func() error {
			_, err := c.Put(ctx, s.Name, s.Value, nil)
			return err
		}); err != nil {
			return fmt.Errorf("setting %s: %w", s.Name, err)
		}
	}
	return nil
}
