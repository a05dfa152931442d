package control

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/membershipd/access"
)

// This file compares two access files, which list roles, users and rooms (named sets of subjects with members), and
// returns the API calls that turn one into the other. The first file is normally an export of the cluster. Each Step
// can be run in two ways: do calls the cluster, and rehearse applies the change to a local copy (rehearsal.go), so
// that a bad file is rejected before any step is executed.

// Step is one change that brings a cluster closer to the state described by a [File].
type Step struct {
	Text string          // for example "~ user alice: role member -> trader"
	add  *UserAddRequest // set for a new user, who is imported in bulk instead of through do
	do   func(ctx context.Context, c *Client) error

	rehearse func(*rehearsal) error // simulates the step
}

// Diff returns the steps that change a cluster from the state have to the state want. If prune is true, they also
// delete the records that are not in want. Even without prune, a room in want ends up with exactly the members listed
// there.
//
// The steps are ordered so that references stay valid: roles, users and rooms are written in that order, and deleted
// in the reverse order.
func Diff(have, want File, prune bool) []Step {
	var all []Step
	for _, name := range slices.Sorted(maps.Keys(want.Roles)) {
		old, exists := have.Roles[name]
		all = append(all, step("role "+name, old, want.Roles[name], exists, func(ctx context.Context, c *Client) error {
			_, err := c.PutRole(ctx, RolePutRequest{Role: want.Roles[name].role(name)})
			return err
		}, func(r *rehearsal) error { return r.putRole(want.Roles[name].role(name), !exists) })...)
	}
	for _, name := range userOrder(have, want) {
		old, exists := have.Users[name]
		next := want.Users[name]
		// A file without an SSO binding keeps the existing binding. The times are normalized for the comparison.
		next.SSO = cmp.Or(next.SSO, old.SSO)
		next.Disabled = next.Disabled || next.keepsDisabled(old)
		next.Expires, old.Expires = next.Expires.UTC(), old.Expires.UTC()
		steps := step("user "+name, old, next, exists, func(ctx context.Context, c *Client) error {
			return c.changeUser(ctx, name, old, next)
		}, func(r *rehearsal) error { return r.putUser(next.user(name)) })
		if !exists { // a new user always has exactly one step
			steps[0].add = &UserAddRequest{Name: name, Key: next.Key, Role: next.Role, Disabled: next.Disabled,
				Expires: next.Expires, SSO: next.SSO}
		}
		all = append(all, steps...)
	}
	for _, name := range slices.Sorted(maps.Keys(want.Rooms)) {
		all = append(all, roomSteps(name, have.Rooms, want.Rooms[name])...)
	}
	if prune {
		all = append(all, deletions("room", access.Rooms, have.Rooms, want.Rooms, (*Client).DeleteRoom)...)
		all = append(all, deletions("user", access.Users, have.Users, want.Users, (*Client).DeleteUser)...)
		all = append(all, deletions("role", access.Roles, have.Roles, want.Roles, (*Client).DeleteRole)...)
	}
	return all
}

// userOrder returns the names of the users in want, in the order in which to write them. Users who stop being
// administrators come last, because the cluster refuses to lose its last administrator before a successor exists. A
// user whose key passes to another user is not moved, because the key must be free before the other user is written.
func userOrder(have, want File) []string {
	names := slices.Sorted(maps.Keys(want.Users))
	var first, last []string
	for _, name := range names {
		old := have.Users[name]
		demoted := old.user(name).Administers() && !want.Users[name].user(name).Administers()
		takesKey := func(other string) bool { return other != name && want.Users[other].Key == old.Key }
		if demoted && !slices.ContainsFunc(names, takesKey) {
			last = append(last, name)
		} else {
			first = append(first, name)
		}
	}
	return append(first, last...)
}

// changeUser updates a user with one API call per changed field. It disables first and enables last, so that nobody
// can log in with a half-applied change, even if a call fails.
//
// For the same reason it disables an enabled user for the duration of a change that is unsafe in steps. It never does
// that to the caller, who could not make the remaining calls.
func (c *Client) changeUser(ctx context.Context, name string, old, next FileUser) error {
	disabled := old.Disabled || next.Disabled // while the fields change
	if !disabled && unsafeInSteps(old, next) {
		caller, err := c.callerKey(ctx)
		if err != nil {
			return err
		}
		disabled = old.Key != caller
	}
	var err error
	if disabled && !old.Disabled {
		_, err = c.DisableUser(ctx, name)
	}
	if err == nil {
		err = c.changeUserFields(ctx, name, old, next)
	}
	if !disabled || next.Disabled { // there is no need to enable the user
		return err
	}
	if err == nil {
		_, err = c.EnableUser(ctx, name)
	}
	if err != nil { // a call that timed out or was cancelled may have taken effect, so the user's state is unknown
		return fmt.Errorf("%w; the user may stay disabled: apply the file again, and then run \"membershipd user enable %s\"",
			err, name)
	}
	return nil
}

// unsafeInSteps reports whether a change affects more than one of a user's credentials, role and expiry. No order of
// the calls is safe then. For example, if the key changes first, the new key has the old role, and if the role changes
// first, the old key has the new role.
//
// The key and the SSO binding count as one, so an unsafe change always affects the role or the expiry. It therefore
// cannot be a valid change to the last administrator, whom the cluster would refuse to disable.
func unsafeInSteps(old, next FileUser) bool {
	credentials := next.Key != old.Key || next.SSO != old.SSO
	role := next.Role != old.Role
	expiry := !next.Expires.Equal(old.Expires)
	if credentials {
		return role || expiry
	}
	return role && expiry
}

// changeUserFields updates the fields of a user that differ, except Disabled. It stops at the first error.
func (c *Client) changeUserFields(ctx context.Context, name string, old, next FileUser) error {
	var err error
	if next.SSO != old.SSO {
		_, err = c.BindUser(ctx, UserBindRequest{Name: name, SSO: next.SSO, Replace: true})
	}
	if err == nil && next.Key != old.Key {
		_, err = c.RotateUser(ctx, name, next.Key)
	}
	if err == nil && !next.Expires.Equal(old.Expires) {
		_, err = c.SetUserExpiry(ctx, name, next.Expires)
	}
	if err == nil && next.Role != old.Role {
		_, err = c.SetUserRole(ctx, name, next.Role)
	}
	return err
}

// roomSteps returns the steps that create or update a room, followed by one step per changed membership.
func roomSteps(name string, rooms map[string]FileRoom, want FileRoom) []Step {
	old, exists := rooms[name]
	was, next := old, want
	was.Members, next.Members = nil, nil
	all := step("room "+name, was, next, exists, func(ctx context.Context, c *Client) error {
		var err error
		if exists {
			_, err = c.UpdateRoom(ctx, RoomUpdateRequest{Name: name, Owner: want.Owner, Subjects: want.Subjects,
				Description: &want.Description})
		} else {
			_, err = c.CreateRoom(ctx, RoomCreateRequest{Name: name, Owner: want.Owner, Subjects: want.Subjects,
				Description: want.Description})
		}
		return err
	}, func(r *rehearsal) error { return r.putRoom(want.room(name), !exists) })
	// Visit the old and the new members. A level of "" means that the user is not a member.
	members := maps.Clone(old.Members)
	if members == nil {
		members = map[string]string{}
	}
	maps.Copy(members, want.Members)
	for _, user := range slices.Sorted(maps.Keys(members)) {
		before, now := old.Members[user], want.Members[user]
		if user == want.Owner || before == now {
			continue
		}
		all = append(all, Step{Text: fmt.Sprintf("~ room %s: member %s %s -> %s", name, user, cmp.Or(before, none),
			cmp.Or(now, none)), do: func(ctx context.Context, c *Client) error {
			var err error
			if now == "" {
				_, err = c.Revoke(ctx, name, user)
			} else {
				_, err = c.Grant(ctx, name, user, now)
			}
			return err
		}, rehearse: func(r *rehearsal) error { return r.putMember(name, user, now, before == "") }})
	}
	return all
}

// deletions returns a step that calls do for each record that is in have but not in want.
func deletions[T any](what string, b access.Bucket, have, want map[string]T,
	do func(*Client, context.Context, string) (Change, error)) []Step {
	var all []Step
	for _, name := range slices.Sorted(maps.Keys(have)) {
		if _, ok := want[name]; !ok {
			all = append(all, Step{Text: "- " + what + " " + name, do: func(ctx context.Context, c *Client) error {
				_, err := do(c, ctx, name)
				return err
			}, rehearse: func(r *rehearsal) error { return r.delete(b, name) }})
		}
	}
	return all
}

// none is shown in a step's text for an absent value.
const none = "none"

// step returns the step that creates a record or changes it from old to next, with a text that lists the changed
// fields. The result is empty if the record exists and no field differs.
func step[T any](what string, old, next T, exists bool, do func(context.Context, *Client) error,
	rehearse func(*rehearsal) error) []Step {
	if exists && reflect.DeepEqual(old, next) {
		return nil
	}
	before, after := fields(old), fields(next)
	sign, texts := "~ ", []string{}
	if !exists {
		sign, before = "+ ", nil
	}
	names := maps.Clone(after)
	maps.Copy(names, before)
	for _, f := range slices.Sorted(maps.Keys(names)) {
		switch was, now := cmp.Or(before[f], none), cmp.Or(after[f], none); {
		case !exists:
			texts = append(texts, f+" "+now)
		case was != now:
			texts = append(texts, f+" "+was+" -> "+now)
		}
	}
	if len(texts) == 0 && exists {
		return nil
	}
	text := cmp.Or(strings.Join(texts, ", "), "no rights") // only a role can be empty
	return []Step{{Text: sign + what + ": " + text, do: do, rehearse: rehearse}}
}

// fields returns a record's fields by JSON name, with the values formatted for display.
func fields(record any) map[string]string {
	var raw map[string]json.RawMessage
	var text bytes.Buffer
	e := json.NewEncoder(&text)
	e.SetEscapeHTML(false)
	err := e.Encode(record)
	if err == nil {
		err = json.Unmarshal(text.Bytes(), &raw)
	}
	if err != nil {
		panic(err) // the File types always encode as JSON objects
	}
	out := map[string]string{}
	for name, value := range raw {
		out[name] = strings.ReplaceAll(string(value), `"`, "")
	}
	return out
}
