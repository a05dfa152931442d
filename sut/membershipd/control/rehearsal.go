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

// recordOverhead is about what a bucket stores beside the key and value of a record: who wrote it.
const recordOverhead = 240

// rehearsal takes steps on a copy of what the cluster has, by the rules that the nodes follow.
type rehearsal struct {
	rules.Rules
	revision uint64
	buckets  map[string]*health.Bucket // by the word for their records
}

// rehearse returns the refusal of the first step that the cluster would not take from an
// administrator. It changes nothing.
func (c *Client) rehearse(ctx context.Context, have, want File, steps []Step) error {
	r, err := c.newRehearsal(ctx, have)
	if err != nil {
		return err
	}
	key := c.nc.Opts.Nkey
	name, had, _ := r.Index.Caller(key) // no step affects a key without a record
	for i, s := range steps {
		if err := s.rehearse(r); err != nil {
			return fmt.Errorf("%s: %w", s.Text, err)
		}
		_, has, _ := r.Index.Caller(key)
		if had == access.ControlWrite && has != had && (has != access.ControlRead || i < len(steps)-1) {
			return fmt.Errorf("%s: %w", s.Text, Errorf(Denied, "this would lock out %q, who applies the file: use the "+
				"key of another administrator", name))
		}
	}
	return r.keepsMembers(want)
}

// keepsMembers refuses a file that names a member whom the steps have pruned.
func (r *rehearsal) keepsMembers(want File) error {
	for _, room := range slices.Sorted(maps.Keys(want.Rooms)) {
		for user, level := range want.Rooms[room].Members {
			if level != "" && r.Index.Deleted(access.Users, user) > 0 {
				return Errorf(Conflict, "the user %q would be deleted, but is a member of the room %q", user, room)
			}
		}
	}
	return nil
}

func (c *Client) newRehearsal(ctx context.Context, have File) (*rehearsal, error) {
	taken, err := c.UsersPage(ctx, PageRequest{Limit: 1})
	if err != nil {
		return nil, err
	}
	status, err := c.Status(ctx)
	if err != nil {
		return nil, err
	}
	r := &rehearsal{buckets: map[string]*health.Bucket{}, Rules: rules.Rules{
		Index:    access.NewIndex(),
		Reserved: func(key string) bool { return slices.Contains(taken.ReservedKeys, key) },
		Refusal:  func(code, message string) error { return &Error{Code: Code(code), Message: message} },
	}}
	for name, role := range have.Roles {
		err = errors.Join(err, r.put(access.Roles, name, role.role(name), false))
	}
	for name, u := range have.Users {
		err = errors.Join(err, r.put(access.Users, name, u.user(name), false))
	}
	for name, room := range have.Rooms { // no rule asks for their members
		err = errors.Join(err, r.put(access.Rooms, name, room.room(name), false))
	}
	for _, name := range taken.Quarantined {
		r.write(access.Users, name, []byte("unreadable"))
	}
	for _, b := range status.Buckets {
		r.buckets[strings.TrimPrefix(b.Name, "UNIBUS_")] = &b
	}
	return r, err
}

// write deletes the record if there is no value.
func (r *rehearsal) write(b access.Bucket, key string, value []byte) {
	r.revision++
	r.Index.Apply(access.Record{Bucket: b, Key: key, Revision: r.revision, Value: value})
}

func (r *rehearsal) put(b access.Bucket, key string, record any, isNew bool) error {
	value, err := r.Encode(record)
	if err != nil {
		return err
	}
	if fill := r.buckets[b.String()]; isNew && fill != nil && fill.MaxBytes > 0 {
		if fill.Bytes += uint64(len(key) + len(value) + recordOverhead); fill.Bytes > fill.MaxBytes*rules.FullAt/100 {
			return Errorf(Unavailable, "the bucket %s would be full: it takes new records up to %d %% of %d bytes",
				fill.Name, rules.FullAt, fill.MaxBytes)
		}
	}
	r.write(b, key, value)
	return nil
}

func (r *rehearsal) putRole(role access.Role, isNew bool) error {
	if err := r.PutRole(role.Name); err != nil {
		return err
	}
	return r.put(access.Roles, role.Name, role, isNew)
}

func (r *rehearsal) putUser(u access.User) (err error) {
	old, exists := r.Index.UserRecord(u.Name)
	if exists {
		err = r.ChangeUser(old.User, u)
	} else {
		err = r.AddUser(u)
	}
	if err != nil {
		return err
	}
	return r.put(access.Users, u.Name, u, !exists)
}

func (r *rehearsal) putRoom(room access.Room, isNew bool) error {
	if _, err := r.User(room.Owner); err != nil {
		return err
	}
	return r.put(access.Rooms, room.Name, room, isNew)
}

func (r *rehearsal) putMember(room, user, level string, isNew bool) error {
	m, err := r.Member(room, user, level)
	if err != nil {
		return err
	}
	return r.put(access.Members, access.MemberKey(room, user), m, isNew)
}

func (r *rehearsal) delete(b access.Bucket, name string) (err error) {
	switch b {
	case access.Users:
		err = r.DeleteUser(name)
	case access.Roles:
		err = r.DeleteRole(name)
	default:
	}
	if err == nil {
		r.write(b, name, nil)
	}
	return err
}
