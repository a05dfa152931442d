package access

import (
	"slices"
	"strings"
)

// anyName stands for all consumers of a stream, or for all services.
const anyName = "*"

// jetStreamSubjects returns what the role's streams, buckets, object stores and consumers let it
// publish to.
func (r Role) jetStreamSubjects() (all []string) {
	const purge = "$JS.API.STREAM.PURGE."
	if len(r.Streams)+len(r.Buckets)+len(r.ObjectStores) > 0 {
		all = append(all, accountInfo, streamNames)
	}
	for _, g := range r.Streams {
		all = append(all, streamSubjects(g.Name, g.Access != StreamConsume)...)
		if g.Access == StreamManage {
			all = append(all, purge+g.Name, "$JS.API.STREAM.MSG.DELETE."+g.Name)
			all = append(all, consumerSubjects(g.Name, anyName)...)
		}
	}
	for _, g := range r.Buckets {
		all = append(all, streamSubjects("KV_"+g.Name, true)...)
		if g.Access != BucketRead {
			all = append(all, "$KV."+g.Name+".>")
		}
		if g.Access == BucketManage {
			all = append(all, purge+"KV_"+g.Name)
		}
	}
	for _, g := range r.ObjectStores {
		all = append(all, streamSubjects("OBJ_"+g.Name, true)...)
		if g.Access == BucketWrite { // clients purge the chunks of an object that they replace or delete
			all = append(all, "$O."+g.Name+".C.>", "$O."+g.Name+".M.>", purge+"OBJ_"+g.Name)
		}
	}
	for _, c := range r.Consumers {
		stream, name, _ := strings.Cut(c, "/")
		all = append(all, consumerSubjects(stream, name)...)
	}
	return all
}

func consumerSubjects(stream, name string) (all []string) {
	for _, verb := range []string{"PAUSE", "RESET", "UNPIN"} {
		all = append(all, "$JS.API.CONSUMER."+verb+"."+stream+"."+name)
	}
	return all
}

// serviceSubjects returns where micro services with these names listen for discovery.
func serviceSubjects(names []string) (all []string) {
	if slices.Contains(names, anyName) {
		return []string{serviceAll}
	}
	for _, name := range names {
		for _, verb := range []string{"$SRV.PING", "$SRV.INFO", "$SRV.STATS"} {
			all = append(all, verb, verb+"."+name, verb+"."+name+".*")
		}
	}
	return all
}

func (r Role) checkGrants() error {
	return firstError(
		checkEach("streams", r.Streams, func(g StreamGrant) error {
			return firstError(CheckStream(g.Name),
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

func checkAccess(what string, g BucketGrant, levels ...string) error {
	if err := checkStreamForm(g.Name); err != nil || slices.Contains(levels, g.Access) {
		return err
	}
	return invalid(`the access to %s %q is %q: want "%s"`, what, g.Name, g.Access, strings.Join(levels, `" or "`))
}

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
