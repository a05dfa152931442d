package experiment

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"
)

// This file reads streams, consumers and buckets from the Kubernetes resources of NACK, the JetStream controller, so
// that users can test the definitions that they deploy. NACK spells many keys differently from the JetStream API, and
// has other defaults. The user gets a note wherever the test may differ from what they expect.

// nackGroup is the API group of NACK, the JetStream controller for Kubernetes.
const nackGroup = "jetstream.nats.io/"

// nackNames maps a JetStream API key to its name in NACK, where that is not simply the key in camel case. An
// entry of the form "Type.key" applies only within that struct type.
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

// nackDeliverPolicies maps NACK's deliver policies to their JetStream API names, where the two differ.
var nackDeliverPolicies = map[string]string{
	"byStartSequence": "by_start_sequence", "byStartTime": "by_start_time", "lastPerSubject": "last_per_subject",
}

// nackControllerKeys are not JetStream settings: they tell the controller how to connect and what it may
// change.
var nackControllerKeys = []string{
	"account", "creds", "jsDomain", "nkey", "preventDelete", "preventUpdate", "servers", "tls", "tlsFirst",
}

// nackName returns NACK's name for a JSON key of structType.
func nackName(key string, structType reflect.Type) string {
	words := strings.Split(key, "_")
	for i := 1; i < len(words); i++ {
		words[i] = strings.ToUpper(words[i][:1]) + words[i][1:]
	}
	return cmp.Or(nackNames[structType.Name()+"."+key], nackNames[key], strings.Join(words, ""))
}

// addResource adds the stream, consumer or bucket that a Kubernetes resource defines. It ignores resources
// outside NACK's API group.
func (o *objectFile) addResource(doc object) (err error) {
	if !strings.HasPrefix(fmt.Sprint(doc["apiVersion"]), nackGroup) {
		return nil
	}
	metadata, _ := doc["metadata"].(object)
	spec, ok := doc["spec"].(object)
	description := fmt.Sprintf("the %v %v", doc["kind"], cmp.Or(metadata["name"], "without a name"))
	if !ok {
		return fmt.Errorf("%s has no spec", description)
	}
	for _, key := range nackControllerKeys {
		if name, _ := spec[key].(string); name != "" && (key == "account" || key == "jsDomain") {
			o.note("'%s: %s' is left out: 'account' and 'cluster' in the experiment choose the place", key, name)
		}
		delete(spec, key)
	}
	// The dialect translates NACK's key names to the JetStream API's, with nackName.
	switch d := (dialect{file: o, nack: true}); doc["kind"] {
	case "Stream":
		o.applyNACKDefault(spec, "storage", "memory")
		err = o.addStream(spec, d)
	case "Consumer":
		err = o.addConsumerResource(spec, d)
	case "KeyValue":
		err = o.addBucket(kindKeyValue, spec, d)
	case "ObjectStore":
		err = o.addBucket(kindObjectStore, spec, d)
	default:
		o.note("%s is left out", description)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", description, err)
	}
	return nil
}

func (o *objectFile) addConsumerResource(spec object, d dialect) error {
	stream, _ := spec["streamName"].(string)
	delete(spec, "streamName")
	o.applyNACKDefault(spec, "ackPolicy", "none")
	if spec["ackPolicy"] != "none" && spec["ackWait"] == nil {
		o.note("without ackWait a consumer has the server's default here, and not NACK's of 1ns")
	}
	if policy, ok := nackDeliverPolicies[fmt.Sprint(spec["deliverPolicy"])]; ok {
		spec["deliverPolicy"] = policy
	}
	if spec["priorityPolicy"] == "none" { // nats.go spells this default as "", and cannot decode "none"
		delete(spec, "priorityPolicy")
	}
	return o.addConsumer(stream, spec, d)
}

// applyNACKDefault sets key to NACK's default if spec omits it. It adds a note, because that default differs
// from the nats command's.
func (o *objectFile) applyNACKDefault(spec object, key, value string) {
	if spec[key] == nil {
		spec[key] = value
		o.note("a resource without %s has NACK's default, %q", key, value)
	}
}

// nestNACKExternal moves NACK's externalApiPrefix and externalDeliverPrefix of a mirror or source into the
// "external" object that the JetStream API expects.
func nestNACKExternal(source object) {
	if api := source["externalApiPrefix"]; api != nil && api != "" {
		source["external"] = object{"api": api, "deliver": source["externalDeliverPrefix"]}
		delete(source, "externalDeliverPrefix")
	}
	delete(source, "externalApiPrefix")
}
