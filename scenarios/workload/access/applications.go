package access

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/check"
)

const (
	aclObjects  = "acl-files"
	aclService  = "acl-service"
	aclConsumer = aclStream + "/own"
)

func objectStore() jetstream.StreamConfig {
	return jetstream.StreamConfig{Name: "OBJ_" + aclObjects, Replicas: 3, AllowRollup: true,
		Subjects: []string{"$O." + aclObjects + ".C.>", "$O." + aclObjects + ".M.>"}}
}

// grantApplications gives each grant to one of the fixed roles. The other roles must gain no right.
func grantApplications(roles map[string]check.RoleRecord) {
	w, r := roles[roleWriter], roles[roleReader]
	w.ObjectStores, r.ObjectStores = map[string]string{aclObjects: "write"}, map[string]string{aclObjects: "read"}
	w.Consumers, w.Services, w.ListStreams = []string{aclConsumer}, []string{aclService}, true
	r.Streams[aclVictim], r.Buckets[aclForeign], r.Discover = "manage", "manage", true
	roles[roleWriter], roles[roleReader] = w, r
}

func applicationAttempts() []string {
	return []string{
		check.ActInfo + " OBJ_" + aclObjects, check.ActStore + " $O." + aclObjects + ".C.x",
		check.ActStore + " $O." + aclObjects + ".M.x", check.ActManage + " purge OBJ_" + aclObjects,
		check.ActManage + " purge KV_" + aclBucket, check.ActManage + " purge KV_" + aclForeign,
		check.ActManage + " pause " + aclConsumer, check.ActManage + " pause " + aclStream + "/other",
		check.ActManage + " pause " + aclVictim + "/other",
		check.ActInfo + " " + aclStream + " listed", check.ActInfo + " KV_" + aclForeign + " listed",
		check.ActSubscribe + " $SRV.PING." + aclService, check.ActSubscribe + " $SRV.PING.other",
		check.ActRequest + " $SRV.PING.unibus",
	}
}

// listed succeeds if the list of streams names this one.
func (s *session) listed(stream string) error {
	m, err := s.request("$JS.API.STREAM.LIST", "", nil)
	if err := s.api(m, err); err != nil {
		return err
	}
	var list struct {
		Streams []jetstream.StreamInfo `json:"streams"`
		Missing []string               `json:"missing"`
	}
	if err := json.Unmarshal(m.Data, &list); err != nil {
		return fmt.Errorf("%w: %w", errUndecided, err)
	}
	if slices.Contains(list.Missing, stream) ||
		slices.ContainsFunc(list.Streams, func(i jetstream.StreamInfo) bool { return i.Config.Name == stream }) {
		return nil
	}
	return &denial{"the list does not have it"}
}
