package natsusers

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// Import turns the users of nats-server into an access file.
type Import struct {
	Config  string // the path of its configuration
	Account string // "" for the only one with users
	// Streams are the subjects of the account's streams, by name. They tell what a wildcard stands for.
	Streams map[string][]string
	// Key returns the public key for a user who has none. With nil, such users are left out.
	Key func(name string) (string, error)
}

// File returns the access file, and what it lacks.
func (im Import) File() (control.File, []string, error) {
	var n notes
	f := control.File{Roles: map[string]control.FileRole{}, Users: map[string]control.FileUser{}}
	users, err := readUsers(im.Config, im.Account, &n)
	if err != nil {
		return f, nil, fmt.Errorf("read %s: %w", im.Config, err)
	}
	known, err := survey(users, im.Streams)
	if err != nil {
		return f, nil, err
	}
	slices.SortFunc(users, func(a, b user) int { return strings.Compare(a.name+a.key, b.name+b.key) })
	taken, roles := names{}, map[string]role{}
	for _, u := range users {
		if u.key == "" && im.Key == nil {
			n.add("user %q: is left out, because it has no nkey; --keys makes one", u.name)
			continue
		}
		name := taken.choose(cmp.Or(u.name, fmt.Sprintf("nkey-%.10s", u.key)))
		if u.key == "" {
			if u.key, err = im.Key(name); err != nil {
				return f, nil, fmt.Errorf("user %s: %w", name, err)
			}
			n.add("user %s: logs in with the new key %s.nk, no longer as %q", name, name, u.name)
		}
		if u.confined {
			n.add("user %s: is disabled, because it was limited to some kinds of connections", name)
		}
		same, _ := json.Marshal(u.permissions) // only strings and numbers
		r, exists := roles[string(same)]
		if !exists {
			r = known.translate(name+"-role", u.permissions)
			roles[string(same)], f.Roles[r.name] = r, r.FileRole
		}
		for _, lost := range r.lost {
			n.add("user %s: %s", name, lost)
		}
		f.Users[name] = control.FileUser{Key: u.key, Role: r.name, Disabled: u.confined}
	}
	slices.Sort(n)
	return f, slices.Compact(n), nil
}

// names has the skeletons of the names in use.
type names map[string]bool

var notInName = regexp.MustCompile(`[^a-z0-9_-]+`)

// choose returns the nearest name that membershipd takes.
func (taken names) choose(wanted string) string {
	base := cmp.Or(strings.Trim(fmt.Sprintf("%.50s", notInName.ReplaceAllString(strings.ToLower(wanted), "-")), "-_"),
		"user")
	name := base
	for i := 2; taken[access.Skeleton(name)] || access.CheckName("user", name) != nil; i++ {
		name = fmt.Sprintf("%s-%d", base, i)
	}
	taken[access.Skeleton(name)] = true
	return name
}
