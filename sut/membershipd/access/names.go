// Package access decides who may do what on the bus. It defines the records of users, roles, rooms
// and members, derives permissions from them, and keeps an index and its copy on disk.
//
// The package does not use NATS. Records come in as bytes with a revision, and permissions go out
// as lists of subjects. A record that it does not understand grants nothing.
package access

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/nats-io/nkeys"
)

// Limits of a record.
const (
	MaxName        = 63       // bytes of the name of a user, role or room
	MaxSubject     = 255      // bytes of a subject
	MaxSubjects    = 256      // subjects in one list
	MaxDescription = 512      // bytes
	MaxRecord      = 32 << 10 // bytes of a stored record
	MaxSubjectDeep = 16       // tokens of a subject
)

// ErrInvalid is wrapped by errors about invalid names, keys, subjects and records.
var ErrInvalid = errors.New("not valid")

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}

// Names are lower-case ASCII, so that two names never differ only by case or alphabet. They become
// tokens of subjects and keys of buckets, so dots, spaces and wildcards are out.
var nameForm = regexp.MustCompile(`^[a-z0-9]([a-z0-9_-]*[a-z0-9])?$`)

// reservedNames have a meaning already, or look as if they had.
var reservedNames = []string{"anonymous", "everyone", "internal", "nobody", "root", "sys", "system", "unibus",
	"membershipd", "key", "all", "none", "null"}

// CheckName checks the name of a user, role or room. what is the word for the message.
func CheckName(what, name string) error {
	switch {
	case name == "":
		return invalid("the name of a %s is missing", what)
	case len(name) > MaxName:
		return invalid("the name of the %s has %d bytes, and %d is the limit", what, len(name), MaxName)
	case !nameForm.MatchString(name):
		return invalid("the name of the %s is %q: want lower-case letters a-z, digits, and '-' or '_' between them",
			what, name)
	case slices.Contains(reservedNames, name):
		return invalid("the name %q is reserved", name)
	}
	return nil
}

// Skeleton returns the same string for names that people may confuse: 0 and o, 1 and l, '-' and
// '_'.
func Skeleton(name string) string {
	return skeletonOf.Replace(name)
}

var skeletonOf = strings.NewReplacer("0", "o", "1", "l", "_", "-")

// CheckKey accepts a public user nkey of the type Ed25519. Nodes with nats-server 2.15.3 know no other.
func CheckKey(key string) error {
	if !nkeys.IsValidPublicUserKey(key) {
		if strings.HasPrefix(key, "S") {
			// so do not repeat it
			return invalid("want a public user nkey (U...), got a seed or the beginning of one: keep it secret")
		}
		if len(key) > 64 {
			key = key[:64] + "..."
		}
		return invalid("%q is not a public user nkey (U...)", key)
	}
	if raw, err := nkeys.Decode(nkeys.PrefixByteUser, []byte(key)); err != nil || len(raw) != ed25519.PublicKeySize {
		return invalid("the nkey is not of the type Ed25519: create one with 'membershipd key new'")
	}
	return nil
}

// CheckSubject accepts a subject that users may be given. Its first token is literal and not
// reserved. A wildcard there would reach JetStream's API, other users' inboxes and the control API.
func CheckSubject(subject string) error {
	if subject == "" || len(subject) > MaxSubject {
		return invalid("a subject has 1 to %d bytes, and this one has %d", MaxSubject, len(subject))
	}
	for i := range len(subject) {
		if c := subject[i]; c <= ' ' || c > '~' {
			return invalid("the subject %q contains a space, a control character or a byte that is not ASCII", subject)
		}
	}
	tokens := strings.Split(subject, ".")
	if len(tokens) > MaxSubjectDeep {
		return invalid("the subject %q has %d tokens, and %d is the limit", subject, len(tokens), MaxSubjectDeep)
	}
	for i, t := range tokens {
		switch {
		case t == "":
			return invalid("the subject %q has an empty token", subject)
		case t == ">" && i != len(tokens)-1:
			return invalid("the subject %q has '>' before its end", subject)
		case t != "*" && t != ">" && strings.ContainsAny(t, "*>"):
			return invalid("the subject %q has a wildcard inside a token", subject)
		}
	}
	first := tokens[0]
	switch {
	case first == "*" || first == ">":
		return invalid("the subject %q begins with a wildcard: its first token must be literal", subject)
	case first[0] == '$' || first[0] == '_' || strings.EqualFold(first, "unibus"):
		return invalid("the subject %q begins with the reserved token %q", subject, first)
	}
	return nil
}

// CheckSubscription refuses subjects that end with '*'. nats-server (2.15.2, canSubscribeInternal
// in client.go) matches a subscription like a message, so '*' also matches the token '>'. A user
// who may subscribe to "a.*" may subscribe to "a.>" and read everything below.
func CheckSubscription(subject string) error {
	if subject == "*" || strings.HasSuffix(subject, ".*") {
		return invalid("the subject %q ends with '*', but nats-server would also allow a subscription to %q: ask "+
			"for that, or for longer literal subjects",
			subject, strings.TrimSuffix(subject, "*")+">")
	}
	return nil
}

// checkStreamForm is enough for a bucket, whose stream's name begins with "KV_".
func checkStreamForm(name string) error {
	if !streamForm.MatchString(name) {
		return invalid("%q is not the name of a stream or bucket: want letters, digits, '-' and '_', at most %d", name,
			MaxName)
	}
	return nil
}

// CheckStream accepts the name of a stream, without wildcards.
func CheckStream(name string) error {
	if err := checkStreamForm(name); err != nil {
		return err
	}
	if name == noDomain {
		return invalid("access to a stream %q would allow to acknowledge and fetch messages of every stream", name)
	}
	return nil
}

// noDomain stands for the JetStream domain in $JS.ACK.<domain>.<account>.<stream>.>, if there is
// none. Every consumer of nats-server 2.15.2 listens there, and at $JS.ACK.<stream>.>.
const noDomain = "_"

var streamForm = regexp.MustCompile(`^[A-Za-z0-9_-]{1,63}$`)
