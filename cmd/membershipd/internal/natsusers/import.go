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

// Import translates the users of a nats-server configuration into an access file.
type Import struct {
	Config  string // path of the nats-server configuration
	Account string // "" selects the only account with users
	// Streams maps the account's stream names to their subjects. It is used to expand wildcard permissions.
	Streams map[string][]string
	// Key returns a public nkey for a user who has none. If Key is nil, such users are left out.
	Key func(name string) (string, error)
}

// File returns the access file, and sorted notes on what was not carried over. Users with identical permissions
// share a role.
func (im Import) File() (control.File, []string, error) {
	var remarks notes
	file := control.File{Roles: map[string]control.FileRole{}, Users: map[string]control.FileUser{}}
	users, err := readUsers(im.Config, im.Account, &remarks)
	if err != nil {
		return file, nil, fmt.Errorf("read %s: %w", im.Config, err)
	}
	// known lists the streams against which permissions on JetStream API subjects are translated.
	known, err := buildInventory(users, im.Streams)
	if err != nil {
		return file, nil, err
	}
	// Sort, so that the generated user and role names are the same on every run.
	slices.SortFunc(users, func(a, b user) int { return strings.Compare(a.name+a.key, b.name+b.key) })
	taken, roles := nameSet{}, map[string]role{}
	for _, u := range users {
		if u.key == "" && im.Key == nil {
			remarks.add("user %q: is left out, because it has no nkey; --keys makes one", u.name)
			continue
		}
		name := taken.choose(cmp.Or(u.name, fmt.Sprintf("nkey-%.10s", u.key)))
		if u.key == "" {
			if u.key, err = im.Key(name); err != nil {
				return file, nil, fmt.Errorf("user %s: %w", name, err)
			}
			remarks.add("user %s: logs in with the new key %s.nk, no longer as %q", name, name, u.name)
		}
		// An access file cannot express that limit, and dropping it would widen the user's access.
		if u.connectionLimited {
			remarks.add("user %s: is disabled, because it was limited to some kinds of connections", name)
		}
		permissionsKey, _ := json.Marshal(u.permissions) // cannot fail: only strings and numbers
		r, exists := roles[string(permissionsKey)]
		if !exists {
			r = known.translate(name+"-role", u.permissions)
			roles[string(permissionsKey)] = r
			file.Roles[r.name] = r.FileRole
		}
		for _, lost := range r.notes { // the permissions that the role could not express
			remarks.add("user %s: %s", name, lost)
		}
		file.Users[name] = control.FileUser{Key: u.key, Role: r.name, Disabled: u.connectionLimited}
	}
	slices.Sort(remarks)
	return file, slices.Compact(remarks), nil
}

// nameSet holds the user names in use, keyed by [access.Skeleton] so that confusable names collide.
type nameSet map[string]bool

var notInName = regexp.MustCompile(`[^a-z0-9_-]+`)

// choose returns a valid, unused user name that resembles wanted, and marks it as used.
func (taken nameSet) choose(wanted string) string {
	const maxBaseLen = 50 // leaves room for a number and for the suffix "-role"
	base := notInName.ReplaceAllString(strings.ToLower(wanted), "-")
	base = strings.Trim(base[:min(len(base), maxBaseLen)], "-_")
	base = cmp.Or(base, "user")
	name := base
	for i := 2; taken[access.Skeleton(name)] || access.CheckName("user", name) != nil; i++ {
		name = fmt.Sprintf("%s-%d", base, i)
	}
	taken[access.Skeleton(name)] = true
	return name
}
