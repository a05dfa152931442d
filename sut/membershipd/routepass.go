package membershipd

import (
	"crypto/subtle"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/secret"
)

const (
	routeUser         = "unibus"
	maxRoutePasswords = 2 // while one replaces the other
)

// routePasswords is the path of a file with the password of the routes. To replace the password
// while the cluster runs, the file has two for a while, each on a line: the node uses the first one,
// and accepts both.
type routePasswords string

func (f routePasswords) read() (all []string, err error) {
	b, err := secret.Read(string(f))
	if err != nil {
		return nil, fmt.Errorf("read the cluster password: %w", err)
	}
	for line := range strings.Lines(string(b)) {
		all = append(all, strings.TrimSpace(line))
	}
	switch {
	case len(all) == 0:
		return nil, fmt.Errorf("read the cluster password: %s is empty", string(f))
	case len(all) > maxRoutePasswords || slices.Contains(all, ""):
		return nil, fmt.Errorf("read the cluster password: %s has more than two lines, or an empty one", string(f))
	}
	return all, nil
}

// Check implements server.Authentication for other nodes. It reads the file each time, so that a
// change is in force at once.
func (f routePasswords) Check(c server.ClientAuthentication) bool {
	all, err := f.read()
	if err != nil {
		return false
	}
	o, ok := c.GetOpts(), false
	for _, p := range all {
		ok = subtle.ConstantTimeCompare([]byte(p), []byte(o.Password)) == 1 || ok
	}
	return ok && o.Username == routeUser
}
