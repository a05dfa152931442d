package calls_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/fence"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

//workaround:test object-destroyed
func TestUnsafeObjectStoresAreRefused(t *testing.T) {
	store := func(unsafe string) func(*cluster, string) {
		return func(c *cluster, name string) {
			c.refusesOnlyNew(name, fmt.Sprintf(`,"subjects":["$O.%s.>"]`, strings.TrimPrefix(name, "OBJ_")), unsafe)
		}
	}
	newCluster(t, true).all(map[string]func(*cluster, string){
		"OBJ_interest":  store(`,"retention":"interest"`),
		"OBJ_transform": store(`,"subject_transform":{"src":">","dest":"x.>"}`),
		"OBJ_purge":     store(`,"deny_purge":true`),
		"OBJ_atomic":    store(`,"allow_atomic":true`),
		"OBJ_batched":   store(`,"allow_batched":true`),
		"OBJ_ordinary":  func(c *cluster, name string) { c.create(name, `,"deny_purge":true`) },
		"OBJ_sealed": func(c *cluster, name string) {
			const subjects = `,"subjects":["$O.sealed.>"]`
			c.create(name, subjects)
			c.check(c.edit(name, subjects+`,"sealed":true,"deny_purge":true`))
		},
		"OBJ_promoted": func(c *cluster, name string) {
			c.create(name, `,"subjects":null,"mirror":{"name":"FIRST"}`)
			c.check(c.edit(name, `,"subjects":["$O.promoted.>"],"deny_purge":true`))
		},
	})
}

//workaround:test mirror-discard
func TestMirrorsThatRejectMessagesAreRefused(t *testing.T) {
	const base = `,"subjects":null,"mirror":{"name":"FIRST"},"discard":"new","max_msgs_per_subject":1`
	mirror := func(replicas, unsafe string) func(*cluster, string) {
		return func(c *cluster, name string) { c.refusesOnlyNew(name, base+replicas, unsafe) }
	}
	const single = `,"num_replicas":1`
	newCluster(t, true).all(map[string]func(*cluster, string){
		"messages": mirror(single, `,"max_msgs":5`),
		"bytes":    mirror("", `,"max_bytes":5000`),
		"subject":  mirror(single, `,"discard_new_per_subject":true`),
		"evicting": func(c *cluster, name string) { c.create(name, base+`,"discard":"old","max_msgs":5`) },
		"scaled": func(c *cluster, name string) {
			c.createInherited(name, base+`,"max_msgs":5`)
			c.refuses(c.edit(name, base+`,"max_msgs":5`+single), "would skip messages")
		},
	})
}

//workaround:test batch-at-limit
func TestBatchesThatACrashCanCutAreRefused(t *testing.T) {
	const single, atomic, interest = `,"num_replicas":1`, `,"allow_atomic":true`, `,"retention":"interest"`
	refused := func(base, unsafe string) func(*cluster, string) {
		return func(c *cluster, name string) { c.refusesOnlyNew(name, base, unsafe) }
	}
	allowed := func(more string) func(*cluster, string) {
		return func(c *cluster, name string) { c.create(name, more) }
	}
	newCluster(t, true).all(map[string]func(*cluster, string){
		"atomic":   refused(single+interest, atomic),
		"interest": refused(single+atomic, interest),
		"scaled":   refused(atomic+interest, single),
		"memory":   allowed(single + atomic + interest + `,"storage":"memory"`),
		"queue":    allowed(single + atomic + `,"retention":"workqueue"`),
	})
}

// refusesOnlyNew checks that no stream can gain the unsafe settings, and that a stream that has them stays manageable.
func (c *cluster) refusesOnlyNew(name, base, unsafe string) {
	c.Helper()
	wantRefusal := func(err error) {
		c.Helper()
		if !server.IsNatsErr(err, server.JSStreamInvalidConfigF) || !strings.Contains(err.Error(), "stream "+name+": ") {
			c.Fatalf("got %v, want a refusal", err)
		}
	}
	wantRefusal(c.api("STREAM.CREATE."+name, settings(name, base+unsafe)))
	c.create(name, base)
	wantRefusal(c.edit(name, base+unsafe))

	old := name + "-old"
	base = strings.ReplaceAll(base, "$O."+strings.TrimPrefix(name, "OBJ_"), "$O."+strings.TrimPrefix(old, "OBJ_"))
	c.createInherited(old, base+unsafe)
	c.create(old, base+unsafe)
	c.check(c.edit(old, base+unsafe+`,"description":"edited"`))
}

// createInherited creates a stream with settings that only a restore, a move or an earlier release can give it.
func (c *cluster) createInherited(name, more string) {
	c.Helper()
	reply, err := c.js.Conn().RequestMsg(&nats.Msg{Subject: "$JS.API.STREAM.CREATE." + name,
		Header: nats.Header{fence.Header: {string(fence.Pass)}}, Data: []byte(settings(name, more))}, c.apiWait)
	c.check(err)
	var response server.ApiResponse
	c.check(json.Unmarshal(reply.Data, &response))
	c.check(response.ToError())
	c.everywhere(name, "exists", func(seam.Machine) bool { return true })
}
