package access

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/check"
)

// The access workload tests membershipd's permissions: users with different roles attempt a list of actions, and a
// checker compares each result with what the role grants. This file adds the grants and the attempts for object
// stores, consumers and services.

const (
	// Names of the object store, service and consumer on which application grants are tested.
	aclObjects  = "acl-files"
	aclService  = "acl-service"
	aclConsumer = aclStream + "/own"
)

// objectStoreConfig returns the stream that backs the aclObjects object store.
func objectStoreConfig() jetstream.StreamConfig {
	return jetstream.StreamConfig{Name: "OBJ_" + aclObjects, Replicas: 3, AllowRollup: true,
		Subjects: []string{"$O." + aclObjects + ".C.>", "$O." + aclObjects + ".M.>"}}
}

// grantApplications adds the grants that applications need (object stores, consumers, services, listing and
// discovery) to the writer and reader roles. The other roles must not gain any permission from them.
func grantApplications(roles map[string]check.RoleRecord) {
	writer, reader := roles[roleWriter], roles[roleReader]
	writer.ObjectStores = map[string]string{aclObjects: "write"}
	writer.Consumers = []string{aclConsumer}
	writer.Services = []string{aclService}
	writer.ListStreams = true
	reader.ObjectStores = map[string]string{aclObjects: "read"}
	// The reader may manage a second stream and a second bucket. The attempts check that this does not extend to the
	// first ones.
	reader.Streams[aclVictim] = "manage"
	reader.Buckets[aclForeign] = "manage"
	reader.Discover = true
	roles[roleWriter], roles[roleReader] = writer, reader
}

// applicationAttempts returns the actions that test the grants of grantApplications, including actions on similar
// names that the grants do not cover. Each is a kind of action followed by its arguments, such as "manage purge
// OBJ_acl-files".
func applicationAttempts() []string {
	return []string{
		// Read the object store's state, store a chunk and a metadata record, and purge it and two buckets.
		check.ActInfo + " OBJ_" + aclObjects, check.ActStore + " $O." + aclObjects + ".C.x",
		check.ActStore + " $O." + aclObjects + ".M.x", check.ActManage + " purge OBJ_" + aclObjects,
		check.ActManage + " purge KV_" + aclBucket, check.ActManage + " purge KV_" + aclForeign,
		// Pause the granted consumer, another consumer of its stream, and a consumer of the stream that the reader
		// manages.
		check.ActManage + " pause " + aclConsumer, check.ActManage + " pause " + aclStream + "/other",
		check.ActManage + " pause " + aclVictim + "/other",
		// Find streams in STREAM.LIST.
		check.ActInfo + " " + aclStream + " listed", check.ActInfo + " KV_" + aclForeign + " listed",
		// Act as the granted service and as another, and discover a service.
		check.ActSubscribe + " $SRV.PING." + aclService, check.ActSubscribe + " $SRV.PING.other",
		check.ActRequest + " $SRV.PING.unibus",
	}
}

// checkStreamListed returns nil if the session can see the stream in STREAM.LIST, and a denial if the list omits it.
func (s *session) checkStreamListed(stream string) error {
	m, err := s.request("$JS.API.STREAM.LIST", "", nil)
	if err := s.api(m, err); err != nil {
		return err
	}
	var list struct {
		Streams []jetstream.StreamInfo `json:"streams"`
		Missing []string               `json:"missing"`
	}
	if err := json.Unmarshal(m.Data, &list); err != nil {
		return fmt.Errorf("%w: %w", errUndecided, err) // shows neither permission nor denial
	}
	// Missing names the streams whose leaders did not answer. The session has learned of those too.
	if slices.Contains(list.Missing, stream) ||
		slices.ContainsFunc(list.Streams, func(i jetstream.StreamInfo) bool { return i.Config.Name == stream }) {
		return nil
	}
	return &denial{"the stream is not in the response to STREAM.LIST"}
}
