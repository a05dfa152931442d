package access

import (
	"slices"
	"strings"
)

// This file translates a role's grants on streams, buckets, object stores, consumers and services into NATS subjects,
// and validates those grants.
//
// A grant names one resource and an access level. For example, write access to the bucket "config" allows the API
// subjects for reading the stream KV_config, and publishing to $KV.config.>.

// anyName is the wildcard for all consumers of a stream, or for all services.
const anyName = "*"

// jetStreamSubjects returns the subjects that the role may publish to because of its grants on streams, buckets,
// object stores and consumers.
func (r Role) jetStreamSubjects() (subjects []string) {
	const purge = "$JS.API.STREAM.PURGE."
	if len(r.Streams)+len(r.Buckets)+len(r.ObjectStores) > 0 {
		subjects = append(subjects, accountInfo, streamNames)
	}
	for _, g := range r.Streams {
		// Without read, the role may only use existing consumers, and can neither create any nor get messages directly.
		read := g.Access != StreamConsume
		subjects = append(subjects, streamSubjects(g.Name, read)...)
		if g.Access == StreamManage {
			subjects = append(subjects, purge+g.Name, "$JS.API.STREAM.MSG.DELETE."+g.Name)
			subjects = append(subjects, consumerSubjects(g.Name, anyName)...)
		}
	}
	for _, g := range r.Buckets {
		subjects = append(subjects, streamSubjects("KV_"+g.Name, true /* read */)...)
		if g.Access != BucketRead {
			subjects = append(subjects, "$KV."+g.Name+".>")
		}
		if g.Access == BucketManage {
			subjects = append(subjects, purge+"KV_"+g.Name)
		}
	}
	for _, g := range r.ObjectStores {
		subjects = append(subjects, streamSubjects("OBJ_"+g.Name, true /* read */)...)
		if g.Access == BucketWrite { // clients purge the chunks of an object that they replace or delete
			subjects = append(subjects, "$O."+g.Name+".C.>", "$O."+g.Name+".M.>", purge+"OBJ_"+g.Name)
		}
	}
	for _, c := range r.Consumers {
		stream, name, _ := strings.Cut(c, "/")
		subjects = append(subjects, consumerSubjects(stream, name)...)
	}
	return subjects
}

// consumerSubjects returns the API subjects for pausing, resetting and unpinning a consumer.
func consumerSubjects(stream, name string) (subjects []string) {
	for _, verb := range []string{"PAUSE", "RESET", "UNPIN"} {
		subjects = append(subjects, "$JS.API.CONSUMER."+verb+"."+stream+"."+name)
	}
	return subjects
}

// serviceSubjects returns the discovery subjects to which NATS micro services with the given names subscribe.
func serviceSubjects(names []string) (subjects []string) {
	if slices.Contains(names, anyName) {
		return []string{serviceAll}
	}
	for _, name := range names {
		for _, verb := range []string{"$SRV.PING", "$SRV.INFO", "$SRV.STATS"} {
			subjects = append(subjects, verb, verb+"."+name, verb+"."+name+".*")
		}
	}
	return subjects
}

func (r Role) checkGrants() error {
	return firstError(
		checkEach("streams", r.Streams, func(g StreamGrant) error {
			return firstError(CheckStream(g.Name),
				// Both kinds of grant have the same fields, so the conversion lets them share the check.
				checkAccess("stream", BucketGrant(g), StreamConsume, StreamRead, StreamManage))
		}),
		checkEach("buckets", r.Buckets, func(g BucketGrant) error {
			return checkAccess("bucket", g, BucketRead, BucketWrite, BucketManage)
		}),
		checkEach("object stores", r.ObjectStores, func(g BucketGrant) error {
			return checkAccess("object store", g, BucketRead, BucketWrite)
		}),
		checkEach("consumers", r.Consumers, r.checkConsumer),
		checkEach("services", r.Services, func(name string) error { return checkNameOrAny("service", name) }))
}

// checkEach limits the length of list, and returns the first error that check finds in an item.
func checkEach[T any](what string, list []T, check func(T) error) error {
	if len(list) > MaxSubjects {
		return invalid("%d %s, and %d is the limit", len(list), what, MaxSubjects)
	}
	for _, item := range list {
		if err := check(item); err != nil {
			return err
		}
	}
	return nil
}

// checkAccess checks that a grant has a valid name and one of the given access levels.
func checkAccess(what string, g BucketGrant, levels ...string) error {
	if err := checkStreamForm(g.Name); err != nil || slices.Contains(levels, g.Access) {
		return err
	}
	return invalid(`the access to %s %q is %q: want "%s"`, what, g.Name, g.Access, strings.Join(levels, `" or "`))
}

// checkConsumer checks a consumer grant, which has the form STREAM/NAME and must refer to one of the role's streams.
func (r Role) checkConsumer(consumer string) error {
	stream, name, ok := strings.Cut(consumer, "/")
	if !ok || !slices.ContainsFunc(r.Streams, func(g StreamGrant) bool { return g.Name == stream }) {
		return invalid("the consumer is %q: want STREAM/NAME or STREAM/*, with one of the role's streams", consumer)
	}
	return checkNameOrAny("consumer", name)
}

func checkNameOrAny(what, name string) error {
	if name != anyName && !streamForm.MatchString(name) {
		return invalid("%q is not the name of a %s: want at most %d letters, digits, '-' and '_', or '*' for all",
			name, what, MaxName)
	}
	return nil
}
