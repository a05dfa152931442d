package control

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/rules"
)

// This file gives "membershipd apply" a dry run. That command turns the difference between the cluster's roles, users
// and rooms (have) and those in a file (want) into steps, which it executes one by one. A step that the cluster
// rejects would leave the file half applied, so all steps are first tried on a local copy.

// recordOverhead estimates the bytes that a bucket stores per record in addition to its key and value, such as the
// headers that say who wrote it.
const recordOverhead = 240

// A rehearsal is a dry run of a list of steps. It applies them to a local copy of the cluster's records, using the
// same rules as the nodes, so that a bad file is rejected before any of it has been applied.
type rehearsal struct {
	// Rules has the checks that the nodes run before a write, such as CheckPutRole. They read
	// Rules.Index, which here is the local copy.
	rules.Rules
	revision uint64                    // of the last simulated write
	buckets  map[string]*health.Bucket // keyed by access.Bucket.String
}

// rehearse simulates the steps, and returns an error for the first step that the cluster would reject. It assumes that
// the caller is an administrator, and changes nothing in the cluster.
func (c *Client) rehearse(ctx context.Context, have, want File, steps []Step) error {
	key, err := c.callerKey(ctx)
	if err != nil {
		return err
	}
	r, err := c.newRehearsal(ctx, have)
	if err != nil {
		return err
	}
	name, accessBefore, _ := r.Index.Caller(key) // a key without a user record is not affected by any step
	for i, s := range steps {
		if err := s.rehearse(r); err != nil {
			return fmt.Errorf("%s: %w", s.Text, err)
		}
		// The caller must keep write access until the last step. That step may reduce it to read access, which is
		// enough for ApplyFile's final comparison.
		_, accessNow, _ := r.Index.Caller(key)
		lostWrite := accessBefore == access.ControlWrite && accessNow != access.ControlWrite
		readSuffices := accessNow == access.ControlRead && i == len(steps)-1
		if lostWrite && !readSuffices {
			return fmt.Errorf("%s: %w", s.Text, Errorf(Denied, "this would lock out %q, who applies the file: use the "+
				"key of another administrator", name))
		}
	}
	return r.checkMembersExist(want)
}

// callerKey returns the key of the user as whom c is logged in, or "" if c's key has no user record. The connection's
// options would not do, because they have no key after a login with a token.
func (c *Client) callerKey(ctx context.Context) (string, error) {
	caller, err := c.User(ctx, "")
	if refusal, ok := errors.AsType[*Error](err); ok && refusal.Code == Invalid { // the caller has no name
		return "", nil
	}
	return caller.Key, err
}

// checkMembersExist rejects a file that lists a room member whose user the steps have deleted.
func (r *rehearsal) checkMembersExist(want File) error {
	for _, room := range slices.Sorted(maps.Keys(want.Rooms)) {
		for user, level := range want.Rooms[room].Members {
			if level != "" && r.Index.Deleted(access.Users, user) > 0 {
				return Errorf(Conflict, "the user %q would be deleted, but is a member of the room %q", user, room)
			}
		}
	}
	return nil
}

// newRehearsal returns a rehearsal that starts from the records in have. It asks the cluster for what a File does not
// contain: reserved and former keys, quarantined users, and how full the buckets are.
func (c *Client) newRehearsal(ctx context.Context, have File) (*rehearsal, error) {
	usersPage, err := c.UsersPage(ctx, PageRequest{Limit: 1}) // only for its reserved keys and quarantined users
	if err != nil {
		return nil, err
	}
	formerKeys, err := c.formerKeyMarkers(ctx)
	if err != nil {
		return nil, err
	}
	status, err := c.Status(ctx)
	if err != nil {
		return nil, err
	}
	r := &rehearsal{buckets: map[string]*health.Bucket{}, Rules: rules.Rules{
		Index:         access.NewIndex(),
		IsReservedKey: func(key string) bool { return slices.Contains(usersPage.ReservedKeys, key) },
		NewError:      func(code, message string) error { return &Error{Code: Code(code), Message: message} },
	}}
	// These records are not new, because the bucket sizes in status already include them.
	for name, role := range have.Roles {
		err = errors.Join(err, r.put(access.Roles, name, role.role(name), false /* isNew */))
	}
	for name, u := range have.Users {
		err = errors.Join(err, r.put(access.Users, name, u.user(name), false /* isNew */))
	}
	for name, room := range have.Rooms { // members are omitted, because no rule depends on them
		err = errors.Join(err, r.put(access.Rooms, name, room.room(name), false /* isNew */))
	}
	for _, name := range usersPage.Quarantined { // users whose stored record the nodes cannot accept
		r.write(access.Users, name, []byte("unreadable")) // not JSON, so the index quarantines it too
	}
	for _, marker := range formerKeys {
		r.write(access.Users, marker, nil)
	}
	for _, b := range status.Buckets {
		r.buckets[strings.TrimPrefix(b.Name, "UNIBUS_")] = &b
	}
	return r, err
}

// write applies a record to the index at the next revision. A nil value deletes the record.
func (r *rehearsal) write(b access.Bucket, key string, value []byte) {
	r.revision++
	r.Index.Apply(access.Record{Bucket: b, Key: key, Revision: r.revision, Value: value})
}

// put encodes and writes a record. It rejects a new record if the bucket would become too full.
func (r *rehearsal) put(b access.Bucket, key string, record any, isNew bool) error {
	value, err := r.Encode(record)
	if err != nil {
		return err
	}
	if fill := r.buckets[b.String()]; isNew && fill != nil && fill.MaxBytes > 0 {
		if fill.Bytes += uint64(len(key) + len(value) + recordOverhead); fill.Bytes > fill.MaxBytes*rules.FullPercent/100 {
			return Errorf(Unavailable, "the bucket %s would be full: it takes new records up to %d %% of %d bytes",
				fill.Name, rules.FullPercent, fill.MaxBytes)
		}
	}
	r.write(b, key, value)
	return nil
}

func (r *rehearsal) putRole(role access.Role, isNew bool) error {
	if err := r.CheckPutRole(role.Name); err != nil {
		return err
	}
	return r.put(access.Roles, role.Name, role, isNew)
}

func (r *rehearsal) putUser(u access.User) (err error) {
	old, exists := r.Index.UserRecord(u.Name)
	if exists {
		err = r.CheckChangeUser(old.User, u)
	} else {
		err = r.CheckAddUser(u)
	}
	if err != nil {
		return err
	}
	if u.Key != old.Key && r.Index.Deleted(access.Users, access.FormerKeyPrefix+u.Key) > 0 {
		return Errorf(Conflict, "a rotation has replaced this key, which may have leaked: put the user's present key "+
			"into the file, or give this key back with \"membershipd user rotate\" or \"membershipd user add\"")
	}
	return r.put(access.Users, u.Name, u, !exists)
}

func (r *rehearsal) putRoom(room access.Room, isNew bool) error {
	if _, err := r.User(room.Owner); err != nil { // the owner must exist
		return err
	}
	return r.put(access.Rooms, room.Name, room, isNew)
}

func (r *rehearsal) putMember(room, user, level string, isNew bool) error {
	m, err := r.NewMember(room, user, level)
	if err != nil {
		return err
	}
	return r.put(access.Members, access.MemberKey(room, user), m, isNew)
}

func (r *rehearsal) delete(b access.Bucket, name string) (err error) {
	switch b {
	case access.Users:
		err = r.CheckDeleteUser(name)
	case access.Roles:
		err = r.CheckDeleteRole(name)
	default:
	}
	if err == nil {
		r.write(b, name, nil)
	}
	return err
}
