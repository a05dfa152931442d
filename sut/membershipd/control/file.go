package control

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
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

	ObjectStores map[string]string `json:"object_stores,omitempty"` // access by name
	Consumers    []string          `json:"consumers,omitempty"`
	Services     []string          `json:"services,omitempty"`
	Discover     bool              `json:"discover,omitempty"`
	ListStreams  bool              `json:"list_streams,omitempty"`
}

// FileUser is an [access.User].
type FileUser struct {
	Key      string `json:"nkey"`
	Role     string `json:"role"`
	Disabled bool   `json:"disabled,omitempty"`

	Expires time.Time `json:"expires,omitzero"`
	// SSO binds the user. Without it the user keeps the binding that a login has made.
	SSO access.Binding `json:"sso,omitzero"`

	// Enable says that the file has "disabled: false". Only that enables a disabled user, because a file is usually
	// older than the decision to lock a user out.
	Enable bool `json:"-"`
}

// keepsDisabled reports whether u leaves a disabled user as it is, without saying so.
func (u FileUser) keepsDisabled(present FileUser) bool {
	return present.Disabled && !u.Disabled && !u.Enable
}

// StillDisabled returns the users who are disabled in the cluster's export, and whom applying f does not enable
// although f does not disable them.
func (f File) StillDisabled(export File) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(f.Users)) {
		if f.Users[name].keepsDisabled(export.Users[name]) {
			names = append(names, name)
		}
	}
	return names
}

func (u FileUser) user(name string) access.User {
	return access.User{Schema: access.Schema, Name: name, Key: u.Key, Role: u.Role, Disabled: u.Disabled,
		Expires: u.Expires}
}

// FileRoom is an [access.Room] with its members' levels, without that of the owner.
type FileRoom struct {
	Owner       string            `json:"owner"`
	Subjects    []string          `json:"subjects"`
	Description string            `json:"description,omitempty"`
	Members     map[string]string `json:"members,omitempty"`
}

func (r FileRoom) room(name string) access.Room {
	return access.Room{Schema: access.Schema, Name: name, Owner: r.Owner, Subjects: r.Subjects,
		Description: r.Description}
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
	var out bytes.Buffer
	err := errors.Join(writeSection(&out, "roles", f.Roles), writeSection(&out, "users", f.Users),
		writeSection(&out, "rooms", f.Rooms))
	if out.Len() == 0 {
		out.WriteString("{}\n")
	}
	return out.Bytes(), err
}

// writeSection encodes each record by itself: the library needs a hundred times the size of a document.
func writeSection[T any](out *bytes.Buffer, section string, records map[string]T) error {
	for i, name := range slices.Sorted(maps.Keys(records)) {
		text, err := encodeYAML(map[string]map[string]T{section: {name: records[name]}})
		if err != nil {
			return err
		}
		if i > 0 {
			text = bytes.TrimPrefix(text, []byte(section+":\n"))
		}
		out.Write(text)
	}
	return nil
}

func encodeYAML(v any) ([]byte, error) {
	asJSON, err := json.Marshal(v)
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
	for name, u := range f.Users {
		if u.user(name).Administers() {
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
		if err := u.user(name).Check(); err != nil {
			return fmt.Errorf("user %s: %w", name, err)
		}
		if err := u.SSO.Check(); err != nil && !u.SSO.IsZero() {
			return fmt.Errorf("user %s: sso: %w", name, err)
		}
	}
	for name, r := range f.Rooms {
		if err := r.room(name).Check(); err != nil {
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
		Subscribe: r.Subscribe, Deny: r.Deny, Respond: r.Respond, Control: r.Control, Limits: r.Limits,
		Consumers: r.Consumers, Services: r.Services, Discover: r.Discover, ListStreams: r.ListStreams}
	for _, s := range slices.Sorted(maps.Keys(r.Streams)) {
		out.Streams = append(out.Streams, access.StreamGrant{Name: s, Access: r.Streams[s]})
	}
	for _, b := range slices.Sorted(maps.Keys(r.Buckets)) {
		out.Buckets = append(out.Buckets, access.BucketGrant{Name: b, Access: r.Buckets[b]})
	}
	for _, o := range slices.Sorted(maps.Keys(r.ObjectStores)) {
		out.ObjectStores = append(out.ObjectStores, access.BucketGrant{Name: o, Access: r.ObjectStores[o]})
	}
	return out
}

func fileRole(r access.Role) FileRole {
	out := FileRole{Description: r.Description, Publish: r.Publish, Subscribe: r.Subscribe, Deny: r.Deny,
		Respond: r.Respond, Control: r.Control, Limits: r.Limits, Streams: map[string]string{},
		Buckets: map[string]string{}, ObjectStores: map[string]string{},
		Consumers: r.Consumers, Services: r.Services, Discover: r.Discover, ListStreams: r.ListStreams}
	for _, s := range r.Streams {
		out.Streams[s.Name] = s.Access
	}
	for _, b := range r.Buckets {
		out.Buckets[b.Name] = b.Access
	}
	for _, o := range r.ObjectStores {
		out.ObjectStores[o.Name] = o.Access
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
