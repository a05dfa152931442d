package natsusers

import (
	"cmp"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// This file translates a nats-server user's permissions into a membershipd role, so that the users of an existing
// server can be migrated. Whatever cannot be carried over is described in role.notes, for the operator to read.
//
// A role's subjects must begin with a literal token, so a permission such as ">" or "*.new" is expanded using the
// subjects that the account is known to use. For example, if "orders.new" is known, ">" becomes "orders.>". A role
// has one deny list for both publishing and reading, so merging the two lists can only restrict the user further.
// JetStream subjects are handled in streams.go.

// permissionRule is a nats-server publish or subscribe permission, with its default made explicit.
type permissionRule struct{ allow, deny []string }

// rulesOf returns the publish and subscribe rules of p, which may be nil. A missing allow list allows everything,
// except that allow_responses turns this default off for publishing.
func rulesOf(p *server.Permissions) (publish, subscribe permissionRule) {
	p = cmp.Or(p, &server.Permissions{})
	return ruleOf(p.Publish, p.Response == nil), ruleOf(p.Subscribe, true /* allByDefault */)
}

func ruleOf(p *server.SubjectPermission, allByDefault bool) (r permissionRule) {
	p = cmp.Or(p, &server.SubjectPermission{})
	r.allow = p.Allow
	if p.Allow == nil && allByDefault {
		r.allow = []string{">"}
	}
	for _, d := range p.Deny {
		r.deny = append(r.deny, strings.Fields(d)[0]) // drop any queue group, which only widens the denial
	}
	return r
}

// permits reports whether the rule allows every subject that pattern matches.
func (r permissionRule) permits(pattern string) bool {
	return covers(r.allow, pattern) && !overlaps(r.deny, pattern)
}

// covers reports whether one of the patterns matches every subject that subject matches.
func covers(patterns []string, subject string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return access.Covers(p, subject) })
}

// overlaps reports whether one of the patterns matches any subject that subject matches.
func overlaps(patterns []string, subject string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return server.SubjectsCollide(p, subject) })
}

// role is a translated role. notes describes how it differs from the original permissions.
type role struct {
	control.FileRole // the role as an access file lists it

	name  string
	notes notes
}

// translate returns a role with the given name that comes as close as possible to the permissions p. The receiver lists
// what the account is known to use.
func (known *inventory) translate(name string, p *server.Permissions) role {
	r := role{name: name}
	publish, subscribe := rulesOf(p)
	r.grantReplies(cmp.Or(p, &server.Permissions{}).Response, publish)
	r.grantServices(&publish, &subscribe)
	r.Publish = r.translateSubjects("publish", publish, known.subjects, access.CheckSubject)
	r.Subscribe = r.translateSubjects("subscribe", subscribe, known.subjects, func(s string) error {
		if err := access.CheckSubject(s); err != nil {
			return err
		}
		return access.CheckSubscription(s)
	})
	r.grantStreams(known, publish, subscribe)
	slices.Sort(r.Deny)
	r.Deny = slices.Compact(r.Deny)
	for _, d := range r.Deny {
		narrowsPublishing := overlaps(r.Publish, d) && !covers(publish.deny, d)
		narrowsReading := (overlaps(r.Subscribe, d) || len(r.Streams) > 0) && !covers(subscribe.deny, d)
		if narrowsPublishing || narrowsReading {
			r.notes.add("deny %q now applies to both publishing and reading", d)
		}
	}
	if publish.permits(">") && subscribe.permits(">") {
		r.notes = notes{"had no restrictions, and now gets only the known subjects, streams and buckets; only the admin " +
			"role can use all subjects and create streams, but it also administers the cluster"}
	}
	// Building an index validates the role as a node would.
	if _, err := (control.File{Roles: map[string]control.FileRole{name: r.FileRole}}).Index(); err != nil {
		return role{name: name, notes: notes{"gets no permissions, because a role cannot express them: " + err.Error()}}
	}
	return r
}

// translateSubjects returns the allowed subjects of a rule that a role can express, and adds the denials that overlap
// them to r. verb is "publish" or "subscribe", known are the account's known subjects, and check validates a subject.
func (r *role) translateSubjects(verb string, from permissionRule, known []string,
	check func(string) error) (kept []string) {
	for _, s := range from.allow {
		candidates := []string{s}
		switch err := check(s); {
		case strings.HasPrefix(s, access.InboxPrefix), verb == "publish" && isJetStreamSubject(s):
			continue // every user has an inbox; see grantReplies and grantStreams
		case strings.ContainsAny(s, " \t"):
			r.notes.add("%s %q is left out: a role has no queue groups", verb, s)
			continue
		// The appended dot makes the prefix match a lone "*" too.
		case s == ">" || strings.HasPrefix(s+".", "*."):
			r.notes.add("%s %q is narrowed to the known subjects: a role's subjects cannot begin with a wildcard", verb, s)
			candidates = expandLeadingWildcard(s, known)
		case err != nil:
			r.notes.add("%s is left out: %s", verb, strings.TrimPrefix(err.Error(), access.ErrInvalid.Error()+": "))
		}
		for _, c := range candidates {
			if check(c) != nil || covers(from.deny, c) || covers(kept, c) {
				continue
			}
			if r.addDenials(from.deny, c) {
				kept = append(kept, c)
			} else {
				r.notes.add("%s %q is left out: a role cannot express the deny rules that overlap it", verb, c)
			}
		}
	}
	return kept
}

// expandLeadingWildcard returns a pattern for each subject, in which a leading wildcard of pattern is replaced by
// the subject's first token. A pattern without a leading wildcard is returned unchanged.
func expandLeadingWildcard(pattern string, subjects []string) (patterns []string) {
	for _, s := range subjects {
		first, _, hasMoreTokens := strings.Cut(s, ".")
		switch {
		case pattern == ">" && hasMoreTokens:
			patterns = append(patterns, first+".>")
		case pattern == ">" || strings.HasPrefix(pattern+".", "*."):
			patterns = append(patterns, first+pattern[1:])
		default:
			patterns = append(patterns, pattern)
		}
	}
	return patterns
}

// addDenials adds the entries of deny that overlap the subjects to the role's deny list. If a role cannot express
// one of them, it adds nothing and returns false, and the caller must not grant the subjects.
func (r *role) addDenials(deny []string, subjects ...string) bool {
	var needed []string
	for _, d := range deny {
		for _, s := range subjects {
			if server.SubjectsCollide(d, s) {
				needed = append(needed, expandLeadingWildcard(d, []string{s})...)
			}
		}
	}
	if slices.ContainsFunc(needed, func(d string) bool { return access.CheckSubject(d) != nil }) {
		return false
	}
	r.Deny = append(r.Deny, needed...)
	return true
}

// grantServices grants the role's options for micro services where a rule allows all of $SRV.>, and removes those
// subjects from the rule. It depends on r.Respond, so grantReplies must run first.
func (r *role) grantServices(publish, subscribe *permissionRule) {
	const discovery = "$SRV.>"
	isDiscovery := func(s string) bool { return access.Covers(discovery, s) }
	if publish.permits(discovery) {
		r.Discover = true
		publish.allow = slices.DeleteFunc(slices.Clone(publish.allow), isDiscovery)
	}
	if r.Respond && subscribe.permits(discovery) {
		r.Services = []string{"*"}
		subscribe.allow = slices.DeleteFunc(slices.Clone(subscribe.allow), isDiscovery)
	}
}

// grantReplies sets the role's "respond" option if the user could already reply to requests. The option allows one
// reply to each request, on any reply subject.
func (r *role) grantReplies(allowed *server.ResponsePermission, publish permissionRule) {
	const advice = `"respond: true" allows one reply to each request, at any subject`
	switch {
	case publish.permits(">"):
		r.Respond = true
	// allowed is the user's allow_responses. The option would give more time for a reply than the user had.
	case allowed != nil && allowed.Expires > 0 && allowed.Expires < server.DEFAULT_ALLOW_RESPONSE_EXPIRATION:
		r.notes.add("replies within %s are left out; %s, and for longer", allowed.Expires, advice)
	case allowed != nil:
		r.Respond = true
		if allowed.MaxMsgs > 1 || allowed.MaxMsgs < 0 {
			r.notes.add("may send only one reply to each request")
		}
	case slices.ContainsFunc(publish.allow, func(s string) bool {
		return s == ">" || strings.HasPrefix(s, access.InboxPrefix)
	}):
		r.notes.add("publishing to inboxes is left out; %s", advice)
	}
}
