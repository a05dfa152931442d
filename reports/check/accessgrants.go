package check

import (
	"slices"
	"strings"
)

// This file is part of the oracle that predicts whether a user's action must be allowed (see
// accessrules.go). It derives permissions from a role's grants on streams, KV buckets, object
// stores and services.

// grantsLevel reports whether the granted level, have, is the required level or "manage".
func grantsLevel(have, level string) bool { return have == level || have == "manage" }

// streamAccess returns the role's access level on a stream, or "" if it has none. A grant on a KV
// bucket or an object store applies to the backing stream.
func (r RoleRecord) streamAccess(name string) string {
	if bucket, ok := strings.CutPrefix(name, "KV_"); ok && r.Buckets[bucket] != "" {
		return r.Buckets[bucket]
	}
	if store, ok := strings.CutPrefix(name, "OBJ_"); ok && r.ObjectStores[store] != "" {
		return r.ObjectStores[store]
	}
	return r.Streams[name]
}

// maySee reports whether the role may see a stream. The object is "STREAM" for an info request, or
// "STREAM listed" for the stream's appearance in a listing.
func (r RoleRecord) maySee(object string) bool {
	stream, listed := strings.CutSuffix(object, " listed")
	return r.streamAccess(stream) != "" && (r.ListStreams || !listed)
}

// mayManage reports whether the role may perform a management action, which is either "pause
// STREAM/CONSUMER" or "purge STREAM".
func (r RoleRecord) mayManage(object string) bool {
	verb, name, _ := strings.Cut(object, " ")
	if stream, _, _ := strings.Cut(name, "/"); verb == "pause" {
		return r.Streams[stream] == "manage" || slices.Contains(r.Consumers, name)
	}
	erasesStore := !r.NoErase && strings.HasPrefix(name, "OBJ_") && r.streamAccess(name) == "write"
	return verb == "purge" && (r.streamAccess(name) == "manage" || erasesStore)
}

// publishFilters returns the subject filters to which the role may publish.
func (r RoleRecord) publishFilters() []string {
	filters := slices.Clip(r.Publish)
	for store, level := range r.ObjectStores {
		if level == "write" {
			filters = append(filters, "$O."+store+".>") // the store's chunks and metadata
		}
	}
	if r.Discover {
		filters = append(filters, "$SRV.>") // the discovery requests of NATS micro services
	}
	return filters
}

// subscribeFilters returns the subject filters to which the role may subscribe, including the discovery
// subjects of its services.
func (r RoleRecord) subscribeFilters() []string {
	filters := slices.Clip(r.Subscribe)
	for _, name := range r.Services {
		filters = append(filters, "$SRV.*", "$SRV.*."+name, "$SRV.*."+name+".*")
	}
	return filters
}
