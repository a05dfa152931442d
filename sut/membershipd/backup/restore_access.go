package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/sut/membershipd/control"
)

// This file restores users, roles, rooms, members and settings. A backup is older than the cluster's own records, so
// it may grant what an administrator has revoked since. A restore therefore only adds what is missing (see
// restore_access_merge.go), and reports the remaining differences.

// maxDifferences is how many differences from the backup a restore lists.
const maxDifferences = 50

// An accessPlan describes what a restore of the access data would change.
type accessPlan struct {
	backup       *File
	deletedUsers bool     // see [Choice.DeletedUsers]
	deleted      []string // users of the backup who were deleted since, and stay deleted
	changes      []string // for the user
}

// planAccess compares the backup's access data with the cluster's. It changes nothing.
func planAccess(ctx context.Context, c *control.Client, b *File, choice Choice) (accessPlan, error) {
	p := accessPlan{backup: b, deletedUsers: choice.DeletedUsers}
	m, err := p.merge(ctx, c, readPendingGrants(b))
	if err != nil {
		return p, err
	}
	p.deleted = m.stayDeleted
	for _, s := range m.settings {
		p.changes = append(p.changes, fmt.Sprintf("+ setting %s: %s", s.Name, s.Value))
	}
	err = c.ApplyFile(ctx, m.records, control.ApplyOptions{DryRun: true, AddOnly: true}, func(s control.Step) {
		p.changes = append(p.changes, s.Text)
	})
	if err != nil {
		return p, err
	}
	for _, g := range m.grants {
		p.changes = append(p.changes, fmt.Sprintf("~ room %s: member %s none -> %s", g.Room, g.User, g.Level))
	}
	if choice.Warn != nil {
		for _, warning := range m.warnings(b.Path) {
			choice.Warn(warning)
		}
	}
	return p, nil
}

// merge reads the cluster's access data, and decides what to add to it.
func (p accessPlan) merge(ctx context.Context, c *control.Client, pending []grant) (*accessMerge, error) {
	m := &accessMerge{saved: p.backup.Access}
	var err error
	if m.have, err = c.Export(ctx); err != nil {
		return nil, err
	}
	// The deletions are read after the export. In the other order, a record that is deleted in between would look like
	// a record that the cluster never had.
	if m.deleted, err = readDeletions(ctx, c); err != nil {
		return nil, err
	}
	if p.deletedUsers {
		if m.formerUsers, err = readFormerUsers(ctx, c, m.saved, m.deleted); err != nil {
			return nil, err
		}
	}
	settings, err := c.List(ctx)
	if err != nil {
		return nil, err
	}
	m.addRecords(pending)
	m.addSettings(p.backup.Settings, settings)
	return m, nil
}

func readDeletions(ctx context.Context, c *control.Client) (d deletions, err error) {
	if d.roles, err = setOf(c.DeletedRoles(ctx)); err != nil {
		return d, err
	}
	if d.users, err = setOf(c.DeletedUsers(ctx)); err != nil {
		return d, err
	}
	d.rooms, err = setOf(c.DeletedRooms(ctx))
	return d, err
}

func setOf(names []string, err error) (map[string]bool, error) {
	set := map[string]bool{}
	for _, name := range names {
		set[name] = true
	}
	return set, err
}

// readFormerUsers returns the last state of the backup's deleted users. See accessMerge.formerUsers.
func readFormerUsers(ctx context.Context, c *control.Client, saved control.File,
	deleted deletions) (map[string]control.User, error) {
	former := map[string]control.User{}
	for name := range saved.Users {
		if !deleted.users[name] {
			continue
		}
		u, err := c.DeletedUser(ctx, name)
		if err != nil && !hasControlCode(err, control.NotFound) {
			return nil, err
		}
		former[name] = u
	}
	return former, nil
}

func hasControlCode(err error, code control.Code) bool {
	e, ok := errors.AsType[*control.Error](err)
	return ok && e.Code == code
}

// apply adds what is missing. It compares with the cluster again, because restoring the streams may have taken hours
// since planAccess, and permissions may have been revoked in that time.
func (p accessPlan) apply(ctx context.Context, c *control.Client) error {
	pending := readPendingGrants(p.backup)
	err := retry(ctx, func() error {
		m, err := p.merge(ctx, c, pending)
		if err != nil {
			return err
		}
		pending = m.grants
		writePendingGrants(p.backup, pending)
		return m.write(ctx, c)
	})
	if err == nil {
		writePendingGrants(p.backup, nil)
	}
	return err
}

// write makes the additions. Each request is conditional, so none overwrites a concurrent change.
func (m *accessMerge) write(ctx context.Context, c *control.Client) error {
	if err := c.ApplyFile(ctx, m.records, control.ApplyOptions{AddOnly: true}, func(control.Step) {}); err != nil {
		return err
	}
	for _, g := range m.grants {
		if _, err := c.GrantFirst(ctx, g.Room, g.User, g.Level); err != nil {
			return fmt.Errorf("member %s of room %s: %w", g.User, g.Room, err)
		}
	}
	for _, s := range m.settings {
		mustNotExist := new(uint64)
		if _, err := c.Put(ctx, s.Name, s.Value, mustNotExist); err != nil && !hasControlCode(err, control.Conflict) {
			return fmt.Errorf("setting %s: %w", s.Name, err)
		}
	}
	return nil
}

// warnings describes how the cluster will differ from the backup at path, and how to remove a difference.
func (m *accessMerge) warnings(path string) []string {
	warnings := slices.Clone(m.notes)
	saved := m.saved
	saved.Users = maps.Clone(saved.Users)
	for _, name := range m.stayDeleted { // the caller of Restore reports these users
		delete(saved.Users, name)
	}
	steps := control.Diff(m.result(), saved, false)
	if len(steps) == 0 {
		return warnings
	}
	for _, s := range steps[:min(len(steps), maxDifferences)] {
		warnings = append(warnings, "not restored: "+s.Text)
	}
	if len(steps) > maxDifferences {
		warnings = append(warnings, fmt.Sprintf("not restored: %s",
			english.Plural(len(steps)-maxDifferences, "more change", "")))
	}
	extract := fmt.Sprintf("tar -xf %s %s", path, accessPart)
	if isEncrypted(path) {
		extract = fmt.Sprintf("age -d -i KEY %s | tar -xf - %s", path, accessPart)
	}
	return append(warnings, fmt.Sprintf("a restore does not undo later changes of access, because they may be "+
		"revocations; to undo them, run %q, keep only the entries that you want back, and run "+
		"\"membershipd apply -f %s\"", extract, accessPart))
}
