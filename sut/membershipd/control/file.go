package control

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/sut/membershipd/access"
)

// File is who may do what, by name, as people keep it in a repository. It is YAML or JSON.
type File struct {
	Roles map[string]FileRole `json:"roles,omitempty"`
	Users map[string]FileUser `json:"users,omitempty"`
	Rooms map[string]FileRoom `json:"rooms,omitempty"`
}

// FileRole is an [access.Role].
type FileRole struct {
	Description string            `json:"description,omitempty"`
	Publish     []string          `json:"publish,omitempty"`
	Subscribe   []string          `json:"subscribe,omitempty"`
	Deny        []string          `json:"deny,omitempty"`
	Respond     bool              `json:"respond,omitempty"`
	Streams     map[string]string `json:"streams,omitempty"` // access by name
	Buckets     map[string]string `json:"buckets,omitempty"` // access by name
	Control     string            `json:"control,omitempty"`
	Limits      access.Limits     `json:"limits,omitzero"`
}

// FileUser is an [access.User].
type FileUser struct {
	Key      string `json:"nkey"`
	Role     string `json:"role"`
	Disabled bool   `json:"disabled,omitempty"`

	Expires time.Time `json:"expires,omitzero"`
	// SSO binds the user. Without it the user keeps the binding that a login has made.
	SSO access.Binding `json:"sso,omitzero"`
}

func (u FileUser) administers() bool {
	return access.User{Role: u.Role, Disabled: u.Disabled, Expires: u.Expires}.Administers()
}

// FileRoom is an [access.Room] with its members' levels, without that of the owner.
type FileRoom struct {
	Owner       string            `json:"owner"`
	Subjects    []string          `json:"subjects"`
	Description string            `json:"description,omitempty"`
	Members     map[string]string `json:"members,omitempty"`
}

// ParseFile reads and checks a file. Its YAML documents count together. Only one of them may define
// a role, a user or a room.
func ParseFile(text []byte) (File, error) {
	var f File
	documents, d := yaml.NewDecoder(bytes.NewReader(text)), &decoder{}
	for n := 1; ; n++ {
		switch err := f.addDocument(documents, d); {
		case errors.Is(err, io.EOF):
			return f, f.check()
		case err != nil && n > 1:
			return f, fmt.Errorf("document %d: %w", n, err)
		case err != nil:
			return f, err
		}
	}
}

// addDocument adds the next document. It returns io.EOF after the last one.
func (f *File) addDocument(documents *yaml.Decoder, d *decoder) error {
	var doc yaml.Node
	if err := documents.Decode(&doc); err != nil {
		return err
	}
	var part File
	if err := d.decode(doc.Content[0], reflect.ValueOf(&part).Elem()); err != nil {
		return err
	}
	return errors.Join(merge("role", &f.Roles, part.Roles), merge("user", &f.Users, part.Users),
		merge("room", &f.Rooms, part.Rooms))
}

func merge[T any](what string, into *map[string]T, more map[string]T) error {
	if *into == nil {
		*into = more
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(more)) {
		if _, ok := (*into)[name]; ok {
			return fmt.Errorf("an earlier document defines the %s %s too", what, name)
		}
		(*into)[name] = more[name]
	}
	return nil
}

// YAML encodes the file. Equal files have equal text.
func (f File) YAML() ([]byte, error) {
	asJSON, err := json.Marshal(f)
	if err != nil {
		return nil, err
	}
	var doc yaml.Node // JSON is YAML, too
	if err := yaml.Unmarshal(asJSON, &doc); err != nil {
		return nil, err
	}
	spread(&doc)
	var out bytes.Buffer
	e := yaml.NewEncoder(&out)
	e.SetIndent(2)
	err = e.Encode(&doc)
	return out.Bytes(), err
}

// spread gives every entry of a document a line, except in lists of words.
func spread(n *yaml.Node) {
	if n.Kind != yaml.SequenceNode {
		n.Style = 0
	}
	for _, c := range n.Content {
		spread(c)
	}
}

// HasAdmin reports whether the file has a user who may change all this.
func (f File) HasAdmin() bool {
	for _, u := range f.Users {
		if u.administers() {
			return true
		}
	}
	return false
}

func (f File) check() error {
	for name, r := range f.Roles {
		if err := r.role(name).Check(); err != nil {
			return fmt.Errorf("role %s: %w", name, err)
		}
	}
	for name, u := range f.Users {
		if err := (access.User{Schema: access.Schema, Name: name, Key: u.Key, Role: u.Role}).Check(); err != nil {
			return fmt.Errorf("user %s: %w", name, err)
		}
		if err := u.SSO.Check(); err != nil && !u.SSO.IsZero() {
			return fmt.Errorf("user %s: sso: %w", name, err)
		}
	}
	for name, r := range f.Rooms {
		room := access.Room{Schema: access.Schema, Name: name, Owner: r.Owner, Subjects: r.Subjects,
			Description: r.Description}
		if err := room.Check(); err != nil {
			return fmt.Errorf("room %s: %w", name, err)
		}
		for user, level := range r.Members {
			if err := (access.Member{Schema: access.Schema, Room: name, User: user, Level: level}).Check(); err != nil {
				return fmt.Errorf("room %s: %w", name, err)
			}
		}
	}
	return nil
}

func (r FileRole) role(name string) access.Role {
	out := access.Role{Schema: access.Schema, Name: name, Description: r.Description, Publish: r.Publish,
		Subscribe: r.Subscribe, Deny: r.Deny, Respond: r.Respond, Control: r.Control, Limits: r.Limits}
	for _, s := range slices.Sorted(maps.Keys(r.Streams)) {
		out.Streams = append(out.Streams, access.StreamGrant{Name: s, Access: r.Streams[s]})
	}
	for _, b := range slices.Sorted(maps.Keys(r.Buckets)) {
		out.Buckets = append(out.Buckets, access.BucketGrant{Name: b, Access: r.Buckets[b]})
	}
	return out
}

func fileRole(r access.Role) FileRole {
	out := FileRole{Description: r.Description, Publish: r.Publish, Subscribe: r.Subscribe, Deny: r.Deny,
		Respond: r.Respond, Control: r.Control, Limits: r.Limits, Streams: map[string]string{},
		Buckets: map[string]string{}}
	for _, s := range r.Streams {
		out.Streams[s.Name] = s.Access
	}
	for _, b := range r.Buckets {
		out.Buckets[b.Name] = b.Access
	}
	return out
}

// Export reads what the cluster has, without the built-in roles.
func (c *Client) Export(ctx context.Context) (File, error) {
	f := File{Roles: map[string]FileRole{}, Users: map[string]FileUser{}, Rooms: map[string]FileRoom{}}
	roles, err := c.Roles(ctx)
	if err != nil {
		return f, err
	}
	for _, r := range roles {
		if !r.Builtin {
			f.Roles[r.Name] = fileRole(r.Role)
		}
	}
	users, err := c.Users(ctx)
	if err != nil {
		return f, err
	}
	for _, u := range users {
		f.Users[u.Name] = FileUser{Key: u.Key, Role: u.Role, Disabled: u.Disabled, Expires: u.Expires, SSO: u.SSO}
	}
	rooms, err := c.Rooms(ctx)
	if err != nil {
		return f, err
	}
	for _, r := range rooms {
		if r, err = c.Room(ctx, r.Name); err != nil {
			return f, err
		}
		delete(r.Members, r.Owner)
		f.Rooms[r.Name] = FileRoom{Owner: r.Owner, Subjects: r.Subjects, Description: r.Description, Members: r.Members}
	}
	return f, nil
}

// Step is a part of the way from what a cluster has to what a file wants.
type Step struct {
	Text string          // such as "~ user alice: role member -> trader"
	add  *UserAddRequest // for a new user; many are added at once
	do   func(ctx context.Context, c *Client) error
}

// Diff returns what must be done until a cluster that has one file has what the other one says.
// With prune it also deletes what the file does not name. The members of a room that the file names
// are always those in the file.
func Diff(have, want File, prune bool) []Step {
	var all []Step
	for _, name := range slices.Sorted(maps.Keys(want.Roles)) {
		old, ok := have.Roles[name]
		all = append(all, step("role "+name, old, want.Roles[name], ok, func(ctx context.Context, c *Client) error {
			_, err := c.PutRole(ctx, RolePutRequest{Role: want.Roles[name].role(name)})
			return err
		})...)
	}
	for _, name := range slices.Sorted(maps.Keys(want.Users)) {
		old, ok := have.Users[name]
		next := want.Users[name]
		next.SSO = cmp.Or(next.SSO, old.SSO)
		steps := step("user "+name, old, next, ok, func(ctx context.Context, c *Client) error {
			return c.changeUser(ctx, name, old, next)
		})
		if !ok {
			steps[0].add = &UserAddRequest{Name: name, Key: next.Key, Role: next.Role, Disabled: next.Disabled,
				Expires: next.Expires, SSO: next.SSO}
		}
		all = append(all, steps...)
	}
	for _, name := range slices.Sorted(maps.Keys(want.Rooms)) {
		all = append(all, roomSteps(name, have.Rooms, want.Rooms[name])...)
	}
	if prune {
		all = append(all, deletions("room", have.Rooms, want.Rooms, (*Client).DeleteRoom)...)
		all = append(all, deletions("user", have.Users, want.Users, (*Client).DeleteUser)...)
		all = append(all, deletions("role", have.Roles, want.Roles, (*Client).DeleteRole)...)
	}
	return all
}

// changeUser takes access away first, and gives it last.
func (c *Client) changeUser(ctx context.Context, name string, old, next FileUser) error {
	var err error
	if next.Disabled && !old.Disabled {
		_, err = c.DisableUser(ctx, name)
	}
	if err == nil && next.SSO != old.SSO {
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
	if err == nil && !next.Disabled && old.Disabled {
		_, err = c.EnableUser(ctx, name)
	}
	return err
}

func roomSteps(name string, rooms map[string]FileRoom, want FileRoom) []Step {
	old, ok := rooms[name]
	was, next := old, want
	was.Members, next.Members = nil, nil
	all := step("room "+name, was, next, ok, func(ctx context.Context, c *Client) error {
		var err error
		if ok {
			_, err = c.UpdateRoom(ctx, RoomUpdateRequest{Name: name, Owner: want.Owner, Subjects: want.Subjects,
				Description: &want.Description})
		} else {
			_, err = c.CreateRoom(ctx, RoomCreateRequest{Name: name, Owner: want.Owner, Subjects: want.Subjects,
				Description: want.Description})
		}
		return err
	})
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
		}})
	}
	return all
}

func deletions[T any](what string, have, want map[string]T,
	do func(*Client, context.Context, string) (Change, error)) []Step {
	var all []Step
	for _, name := range slices.Sorted(maps.Keys(have)) {
		if _, ok := want[name]; !ok {
			all = append(all, Step{Text: "- " + what + " " + name, do: func(ctx context.Context, c *Client) error {
				_, err := do(c, ctx, name)
				return err
			}})
		}
	}
	return all
}

// none stands for what a record does not have.
const none = "none"

// step compares two records field by field. It returns nothing if they are equal.
func step[T any](what string, old, next T, exists bool, do func(context.Context, *Client) error) []Step {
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
	if len(texts) == 0 {
		return nil
	}
	return []Step{{Text: sign + what + ": " + strings.Join(texts, ", "), do: do}}
}

// fields returns the fields of a record as people write them.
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
		panic(err) // the types above are all valid JSON objects
	}
	out := map[string]string{}
	for name, value := range raw {
		out[name] = strings.ReplaceAll(string(value), `"`, "")
	}
	return out
}

// among returns the records that one of the other files names, too.
func (f File) among(files ...File) File {
	out := File{Roles: map[string]FileRole{}, Users: map[string]FileUser{}, Rooms: map[string]FileRoom{}}
	for _, other := range files {
		intersect(out.Roles, f.Roles, other.Roles)
		intersect(out.Users, f.Users, other.Users)
		intersect(out.Rooms, f.Rooms, other.Rooms)
	}
	return out
}

func intersect[T any](out, records, names map[string]T) {
	for name := range names {
		if r, ok := records[name]; ok {
			out[name] = r
		}
	}
}

// applyRounds is how often ApplyFile compares. A second round finds what changed meanwhile.
const applyRounds = 3

// ApplyOptions change what ApplyFile does.
type ApplyOptions struct {
	DryRun bool // only call done
	Prune  bool // delete what the file does not name
	// Among limits the changes to what the file or this one names.
	Among *File
}

// ApplyFile changes the cluster until it has what the file says. It calls done after each step.
func (c *Client) ApplyFile(ctx context.Context, want File, o ApplyOptions, done func(Step)) error {
	for round := 0; ; round++ {
		have, err := c.Export(ctx)
		if err != nil {
			return err
		}
		if o.Among != nil {
			have = have.among(want, *o.Among)
		}
		steps := Diff(have, want, o.Prune)
		if o.DryRun {
			for _, s := range steps {
				done(s)
			}
		}
		if o.DryRun || len(steps) == 0 {
			return nil
		}
		if round == applyRounds {
			return fmt.Errorf("another client changes the same records: %s", steps[0].Text)
		}
		if err := c.apply(ctx, steps, done); err != nil {
			return err
		}
	}
}

// apply takes the steps in order, and calls done after each. It stops at the first error.
func (c *Client) apply(ctx context.Context, steps []Step, done func(Step)) error {
	for len(steps) > 0 {
		n := 1
		var err error
		if steps[0].add != nil {
			var users []UserAddRequest
			for n = 0; n < len(steps) && steps[n].add != nil; n++ {
				users = append(users, *steps[n].add)
			}
			var all Import
			all, err = c.ImportAll(ctx, users, ImportOptions{})
			n = all.Decided
		} else if err = steps[0].do(ctx, c); err != nil {
			n = 0
		}
		for _, s := range steps[:n] {
			done(s)
		}
		if steps = steps[n:]; err != nil {
			return fmt.Errorf("%s: %w", steps[0].Text, err)
		}
	}
	return nil
}
