package experiment

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"
)

// nackGroup is the API group of NACK, the JetStream controller for Kubernetes.
const nackGroup = "jetstream.nats.io/"

// nackNames has the settings whose names in NACK are not those of the API in camel case. Some
// differ in one struct only.
var nackNames = map[string]string{
	"allow_atomic":             "allowAtomicPublish",
	"allow_rollup_hdrs":        "allowRollup",
	"discard_new_per_subject":  "discardPerSubject",
	"first_seq":                "firstSequence",
	"idle_heartbeat":           "heartbeatInterval",
	"max_batch":                "maxRequestBatch",
	"max_expires":              "maxRequestExpires",
	"num_replicas":             "replicas",
	"priority_timeout":         "pinnedTtl",
	"src":                      "source",
	"ConsumerConfig.max_bytes": "maxRequestMaxBytes",
	"RePublish.dest":           "destination",
	"RePublish.headers_only":   "headers_only",
}

// nackDeliverPolicies has those whose names differ in the API.
var nackDeliverPolicies = map[string]string{
	"byStartSequence": "by_start_sequence", "byStartTime": "by_start_time", "lastPerSubject": "last_per_subject",
}

// nackControls tell the controller how to connect, and what it may change.
var nackControls = []string{
	"account", "creds", "jsDomain", "nkey", "preventDelete", "preventUpdate", "servers", "tls", "tlsFirst",
}

func nackName(key string, in reflect.Type) string {
	words := strings.Split(key, "_")
	for i := 1; i < len(words); i++ {
		words[i] = strings.ToUpper(words[i][:1]) + words[i][1:]
	}
	return cmp.Or(nackNames[in.Name()+"."+key], nackNames[key], strings.Join(words, ""))
}

// addResource takes a resource of Kubernetes. It skips those that are not NACK's.
func (o *objectFile) addResource(doc object) (err error) {
	if !strings.HasPrefix(fmt.Sprint(doc["apiVersion"]), nackGroup) {
		return nil
	}
	metadata, _ := doc["metadata"].(object)
	spec, ok := doc["spec"].(object)
	what := fmt.Sprintf("the %v %v", doc["kind"], cmp.Or(metadata["name"], "without a name"))
	if !ok {
		return fmt.Errorf("%s has no spec", what)
	}
	for _, key := range nackControls {
		if name, _ := spec[key].(string); name != "" && (key == "account" || key == "jsDomain") {
			o.note("'%s: %s' is left out: 'account' and 'cluster' in the experiment choose the place", key, name)
		}
		delete(spec, key)
	}
	switch d := (dialect{file: o, nack: true}); doc["kind"] {
	case "Stream":
		o.nackDefault(spec, "storage", "memory")
		err = o.addStream(spec, d)
	case "Consumer":
		err = o.addConsumerResource(spec, d)
	case "KeyValue":
		err = o.addBucket(keyValue, spec, d)
	case "ObjectStore":
		err = o.addBucket(objectStore, spec, d)
	default:
		o.note("%s is left out", what)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

func (o *objectFile) addConsumerResource(spec object, d dialect) error {
	stream, _ := spec["streamName"].(string)
	delete(spec, "streamName")
	if o.nackDefault(spec, "ackPolicy", "none"); spec["ackPolicy"] != "none" && spec["ackWait"] == nil {
		o.note("without ackWait a consumer has the server's default here, and not NACK's of 1ns")
	}
	if policy, ok := nackDeliverPolicies[fmt.Sprint(spec["deliverPolicy"])]; ok {
		spec["deliverPolicy"] = policy
	}
	if spec["priorityPolicy"] == "none" {
		delete(spec, "priorityPolicy")
	}
	return o.addConsumer(stream, spec, d)
}

// nackDefault applies a default of NACK that differs from that of the nats command.
func (o *objectFile) nackDefault(spec object, key, value string) {
	if spec[key] == nil {
		spec[key] = value
		o.note("a resource without %s has NACK's default, %q", key, value)
	}
}

// nestExternal moves the prefixes of a mirror or source to where the API has them.
func nestExternal(source object) {
	if api := source["externalApiPrefix"]; api != nil && api != "" {
		source["external"] = object{"api": api, "deliver": source["externalDeliverPrefix"]}
		delete(source, "externalDeliverPrefix")
	}
	delete(source, "externalApiPrefix")
}
