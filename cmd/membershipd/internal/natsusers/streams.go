package natsusers

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/sso"
)

// This file is part of importing nats-server users into membershipd. It translates their permissions for JetStream API
// subjects into a role's access levels.
//
// A role cannot list $JS, $KV or $O subjects. Instead it has an access level for each stream, bucket and object
// store, and each level implies a set of subjects. A user gets the highest level to whose subjects nats-server already
// allowed it to publish, with these exceptions:
//
//   - A user who may send acks also gains the flow control subjects; see notPermittedBy.
//   - A user gets no level if it may not subscribe at all, or if a role cannot express its subscribe denials for the
//     stream's subjects.
//
// A permissionRule is a nats-server user's allow and deny list, for either publishing or subscribing. Wherever the role
// differs from the user's permissions, a note for the operator is added to role.notes.

// inventory holds the subjects and streams that the account is known to use.
type inventory struct {
	subjects []string
	streams  []stream
}

// stream is a stream, bucket or object store that a role can name.
type stream struct {
	name     string
	prefix   string   // precedes name in the stream's name: bucketPrefix, objectStorePrefix or ""
	subjects []string // nil if they are not known
	levels   []level  // the highest first
}

const (
	bucketPrefix      = "KV_"
	objectStorePrefix = "OBJ_"
)

// level is an access level for a stream, with the JetStream subjects that it lets a user publish to.
type level struct {
	name            string
	publishSubjects []string
}

var (
	streamInSubject = regexp.MustCompile(
		`^\$JS\.(?:ACK|API\.(?:STREAM|CONSUMER|DIRECT)\.(?:MSG\.|DURABLE\.)?[A-Z*]+)\.([\w-]+)`)
	bucketInSubject      = regexp.MustCompile(`^\$KV\.([\w-]+)`)
	objectStoreInSubject = regexp.MustCompile(`^\$O\.([\w-]+)`)
)

func isJetStreamSubject(subject string) bool {
	return strings.HasPrefix(subject, "$JS.") || strings.HasPrefix(subject, "$KV.") || strings.HasPrefix(subject, "$O.")
}

// buildInventory collects the subjects and streams that appear in the users' permissions or in running, which maps
// the names of the server's streams to their subjects.
func buildInventory(users []user, running map[string][]string) (*inventory, error) {
	known := &inventory{}
	names := slices.Collect(maps.Keys(running))
	for _, u := range users {
		publish, subscribe := rulesOf(u.permissions)
		known.subjects = append(append(known.subjects, publish.allow...), subscribe.allow...)
	}
	for _, s := range known.subjects {
		if m := streamInSubject.FindStringSubmatch(s); m != nil {
			names = append(names, m[1])
		} else if m := bucketInSubject.FindStringSubmatch(s); m != nil {
			names = append(names, bucketPrefix+m[1])
		} else if m := objectStoreInSubject.FindStringSubmatch(s); m != nil {
			names = append(names, objectStorePrefix+m[1])
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		known.subjects = append(known.subjects, running[name]...)
		if access.CheckStream(name) != nil || name == bucketPrefix { // a role cannot name it
			continue
		}
		s, err := newStream(name, running[name])
		if err != nil {
			return nil, err
		}
		known.streams = append(known.streams, s)
	}
	slices.Sort(known.subjects)
	known.subjects = slices.Compact(known.subjects)
	return known, nil
}

// newStream describes the named stream and its access levels. It finds each level's subjects by evaluating a
// temporary role with membershipd's access rules, so the two cannot drift apart.
func newStream(name string, subjects []string) (stream, error) {
	s := stream{name: name, subjects: subjects}
	levels := []string{access.StreamManage, access.StreamRead, access.StreamConsume}
	if bucket, ok := strings.CutPrefix(name, bucketPrefix); ok {
		s = stream{name: bucket, prefix: bucketPrefix, subjects: []string{"$KV." + bucket + ".>"}}
		levels = []string{access.BucketManage, access.BucketWrite, access.BucketRead}
	} else if store, ok := strings.CutPrefix(name, objectStorePrefix); ok && store != "" && holdsObjects(subjects) {
		s = stream{name: store, prefix: objectStorePrefix, subjects: []string{"$O." + store + ".>"}}
		levels = []string{access.BucketWrite, access.BucketRead}
	}
	key, err := sso.Key("u") // the temporary user needs a valid public key, and any will do
	if err != nil {
		return s, err
	}
	for _, l := range levels {
		var r control.FileRole
		s.grant(&r, l)
		index, err := control.File{Roles: map[string]control.FileRole{"r": r},
			Users: map[string]control.FileUser{"u": {Key: key, Role: "r"}}}.Index()
		if err != nil {
			return s, err
		}
		login, err := index.Login(key)
		if err != nil {
			return s, err
		}
		allowed := slices.DeleteFunc(login.Permissions.PublishAllow, func(s string) bool { return !isJetStreamSubject(s) })
		s.levels = append(s.levels, level{name: l, publishSubjects: allowed})
	}
	return s, nil
}

// holdsObjects reports whether a stream with these subjects can be an object store. It is false for an ordinary
// stream whose name merely starts with OBJ_, and true if the subjects are unknown.
func holdsObjects(subjects []string) bool { return len(subjects) == 0 || overlaps(subjects, "$O.>") }

// grant gives r the access level for s.
func (s stream) grant(r *control.FileRole, level string) {
	list := &r.Streams
	switch s.prefix {
	case bucketPrefix:
		list = &r.Buckets
	case objectStorePrefix:
		list = &r.ObjectStores
	}
	if *list == nil {
		*list = map[string]string{}
	}
	(*list)[s.name] = level
}

// possibleSubjects returns the subjects that the stream may hold. If they are unknown, it conservatively assumes
// that the stream holds every denied subject outside $SYS.
func (s stream) possibleSubjects(denied []string) []string {
	if s.subjects != nil {
		return s.subjects
	}
	return slices.DeleteFunc(slices.Clone(denied), func(d string) bool { return strings.HasPrefix(d, "$SYS.") })
}

// grantStreams grants, for each known stream, the highest access level whose subjects the user could publish to.
// Since reading a stream reveals its messages, the subscribe denials that overlap the stream are added to the
// role.
func (r *role) grantStreams(known *inventory, publish, subscribe permissionRule) {
	var granted []string
	// covers is true if every subject of a pattern is matched, and overlaps if any is.
	canSubscribe := slices.ContainsFunc(subscribe.allow, func(s string) bool { return !covers(subscribe.deny, s) })
	for _, s := range known.streams {
		// i is the highest level whose subjects the user could all publish to, or -1.
		i := slices.IndexFunc(s.levels, func(l level) bool { return len(l.notPermittedBy(publish)) == 0 })
		grants := i >= 0 && canSubscribe
		if grants { // unless a role cannot express one of the denials
			grants = r.addDenials(subscribe.deny, s.possibleSubjects(subscribe.deny)...)
		}
		switch lowest := s.levels[len(s.levels)-1]; {
		case grants:
			s.grant(&r.FileRole, s.levels[i].name)
			granted = append(granted, s.levels[i].publishSubjects...)
			// Only flow control subjects can be left over: see notPermittedBy.
			if gained := slices.DeleteFunc(slices.Clone(s.levels[i].publishSubjects), publish.permits); len(gained) > 0 {
				r.notes.add("gains %s with the right to acknowledge", strings.Join(gained, " "))
			}
		case i >= 0: // the publish rule allows a level, but the subscribe rule does not
			r.notes.add("%s is left out: the user may not subscribe to all of it", s.name)
		// The user had only a part of the lowest level. Subjects that do not name this stream do not count.
		case slices.ContainsFunc(lowest.publishSubjects, func(subject string) bool {
			return strings.Contains(subject, s.name) && overlaps(publish.allow, subject) && !covers(publish.deny, subject)
		}):
			r.notes.add("\"%s: %s\" is left out: it would also allow %s", s.name, lowest.name,
				strings.Join(lowest.notPermittedBy(publish), " "))
		}
	}
	r.ListStreams = len(granted) > 0 && publish.permits(server.JSApiStreamList)
	if r.ListStreams {
		granted = append(granted, server.JSApiStreamList)
		r.notes.add("lists show only the role's own streams")
	}
	r.noteNarrowed(publish, granted)
}

// noteNarrowed adds a note for each JetStream subject that the user could publish to and that granted does not
// cover.
func (r *role) noteNarrowed(publish permissionRule, granted []string) {
	for name, level := range r.ObjectStores {
		if level == access.BucketWrite {
			granted = append(granted, "$O."+name+".>") // only the chunk and metadata subjects in it are used
		}
	}
	for _, s := range publish.allow {
		switch {
		case !isJetStreamSubject(s) || covers(granted, s):
		case overlaps(granted, s):
			r.notes.add("publish %q is narrowed to the use of the role's streams and buckets", s)
		default:
			r.notes.add("publish %q is left out: a role can use JetStream only through its streams and buckets", s)
		}
	}
}

// notPermittedBy returns the level's subjects that the publish rule does not permit. A flow control subject counts
// as permitted if the matching ack subject is, unless it is denied: a flow control reply can do no more than an
// ack, and pull consumers send none.
func (l level) notPermittedBy(publish permissionRule) []string {
	return slices.DeleteFunc(slices.Clone(l.publishSubjects), func(s string) bool {
		rest, flow := strings.CutPrefix(s, "$JS.FC.")
		impliedByAck := flow && publish.permits("$JS.ACK."+rest) && !overlaps(publish.deny, s)
		return publish.permits(s) || impliedByAck
	})
}
