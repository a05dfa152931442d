package experiment_test

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/scenarios/experiment"
)

// readBeside reads an experiment that has one other file, "input".
func readBeside(t *testing.T, content, input string) (*experiment.File, error) {
	t.Helper()
	path := write(t, content)
	if err := os.WriteFile(filepath.Join(filepath.Dir(path), "input"), []byte(input), 0o600); err != nil {
		t.Fatal(err)
	}
	return experiment.Read(path)
}

func resource(kind, spec string) string {
	return fmt.Sprintf("---\napiVersion: jetstream.nats.io/v1beta2\nkind: %s\nmetadata: {name: x}\nspec: {%s}\n",
		kind, spec)
}

func TestObjectFilesMeanWhatSettingsMean(t *testing.T) {
	const (
		export = `{"config": {"name": "A", "num_replicas": 3, "max_age": 3600000000000}}`
		stream = "streams: [{name: A, max_age: 1h}]\n"
		both   = stream + "consumers: [{stream: A, name: c, ack_policy: none, deliver_policy: last_per_subject, " +
			"max_bytes: 9, backoff: [1s]}]"
		kv = "streams: [{name: KV_b, subjects: [$KV.b.>], max_msgs_per_subject: 5, max_age: 1h, max_bytes: -1, " +
			"max_msg_size: -1, discard: new, allow_rollup_hdrs: true, allow_direct: true, deny_delete: true}]"
		store = "streams: [{name: OBJ_b, subjects: [$O.b.C.>, $O.b.M.>], max_bytes: -1, discard: new, " +
			"allow_rollup_hdrs: true, allow_direct: true, compression: s2}]"
	)
	nack := resource("Consumer", "streamName: A, durableName: c, deliverPolicy: lastPerSubject, "+
		"maxRequestMaxBytes: 9, backoff: [1s]") + "---\n{apiVersion: v1, kind: Service}\n" +
		resource("Stream", "name: A, replicas: 3, maxAge: 1h, storage: file, duplicateWindow: '', preventDelete: true")
	for name, c := range map[string]struct{ file, input, same string }{
		"byte-order mark": {"streams: [input]", "\ufeff" + export, stream},
		"UTF-16":          {"streams: [input]", "\xff\xfe" + strings.ReplaceAll(export, "", "\x00")[1:], stream},
		"list":            {"streams: [input]", "[" + export + "]", stream},
		"NACK":            {"streams: [input]", nack, both},
		"units": {"streams: [input]", resource("Stream", "name: A, replicas: 3, storage: file, maxAge: 1d, maxBytes: 1Ki"),
			"streams: [{name: A, max_age: 24h, max_bytes: 1024}]"},
		"in both lists": {"streams: [input]\nconsumers: [input]", nack, both},
		"NACK mirror": {"streams: [input]", resource("Stream", "name: M, mirror: {name: A, externalApiPrefix: x}, "+
			"republish: {source: a, destination: b}"),
			"streams: [{name: M, storage: memory, num_replicas: 0, mirror: {name: A, external: {api: x}}, " +
				"republish: {src: a, dest: b}}]"},
		"consumer alone": {stream + "consumers: [{file: input, stream: A}]", `{"durable_name": "c"}`,
			stream + "consumers: [{stream: A, name: c}]"},
		"NACK bucket": {"buckets: [input]", resource("KeyValue", "bucket: b, history: 5, ttl: 1h, replicas: 3"), kv},
		"JSON bucket": {"buckets: [{file: input, replicas: 3}]", `{"bucket": "b", "history": 5, "ttl": "1h"}`, kv},
		"bucket":      {"buckets: [{name: b, history: 5, ttl: 1h}]", "", kv},
		"NACK store":  {"buckets: [input]", resource("ObjectStore", "bucket: b, replicas: 3, compression: true"), store},
		"store":       {"buckets: [{name: b, kind: object-store, compression: true}]", "", store},
	} {
		got, err := readBeside(t, c.file, c.input)
		want, wrong := experiment.Read(write(t, c.same))
		if err != nil || wrong != nil {
			t.Errorf("%s: %v, %v", name, err, wrong)
		} else if !reflect.DeepEqual(got.Objects, want.Objects) {
			t.Errorf("%s: got %+v, want %+v", name, got.Objects[0].StreamConfig, want.Objects[0].StreamConfig)
		}
	}
}

func TestMistakesInObjectFiles(t *testing.T) {
	for input, want := range map[string]string{
		`{"name": "A", "maxAge": 1, "replicas": 3}`:     `did you mean "num_replicas"?`,
		`{"config": {"name": "A", "maxAge": "1h"}}`:     `did you mean "max_age"?`,
		`{"name": "A", "sources": [{"filter": "a"}]}`:   `did you mean "filter_subject"?`,
		`{"name": "A", "max_age": "a day"}`:             `max_age cannot be "a day": expected a duration`,
		`[{"name": "A"}, {"name": "A", "max_msgs": 1}]`: "A is defined twice",
		`{"name": "A "}`:                                    "cannot name a stream",
		`{"name": "A", "sources": [null]}`:                  "a source of A is empty",
		`{"durable_name": "c"}`:                             "input does not name a consumer's stream",
		resource("Stream", "name: A, num_replicas: 3"):      `did you mean "replicas"?`,
		resource("ObjectStore", "bucket: b, history: 3"):    "has no history",
		"Information for Stream A":                          "or NACK resources",
		strings.Repeat(" ", 4<<20+1):                        "limit of 4 MiB",
		"[" + strings.Repeat(`{"name":"A"},`, 2000) + "{}]": "limit of 2000",
	} {
		if _, err := readBeside(t, "streams: [input]", input); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.80s: got %v, want %s", input, err, want)
		}
	}
}

func TestSettingOfANewerServerIsNamed(t *testing.T) {
	f, err := readBeside(t, "streams: [input]", `{"created": "now", "config": {"name": "A", "max_ages": 1}}`)
	if err != nil || !strings.Contains(strings.Join(f.Notes(), ""), `"max_ages" is unknown`) {
		t.Errorf("got %+v, %v", f, err)
	}
}

func TestMergeKeys(t *testing.T) {
	f, err := experiment.Read(write(t,
		"faults: [&a {fault: kill, for: 2s}, &b {for: 3s, <<: *a}, {<<: [*b, *a], target: all}]"))
	if err != nil {
		t.Fatal(err)
	}
	if last := f.Faults[2]; last.Fault != "kill" || last.For != 3*time.Second || last.Target != "all" {
		t.Errorf("got %+v", last)
	}
}

func TestEnvFileNeverLeadsToRealServers(t *testing.T) {
	f, err := readBeside(t, "env_file: [input]\napp: {run: x, env: {A: '${PASS}@${NATS_URL}'}}",
		"export PASS='a b'\r\nNATS_URL=nats://192.0.2.1\r\n")
	if err != nil || f.App.Env["A"] != "a b@${NATS_URL}" {
		t.Errorf("got %+v, %v", f, err)
	}
}

func TestLimits(t *testing.T) {
	aliases := "a0: &a0 [x]\n"
	for i := range 40 {
		aliases += fmt.Sprintf("a%d: &a%[1]d [*a%d, *a%[2]d]\n", i+1, i)
	}
	list := func(key, entry string, n int) string { return key + ":\n" + strings.Repeat("- "+entry+"\n", n) }
	for content, want := range map[string]string{
		aliases:                               "limit of 500000 values",
		list("faults", "{fault: kill}", 2001): "the limit is 2000",
		list("faults", "{fault: kill, repeat: 1000}", 6): "limit of 5000",
		list("load", "{do: publish}", 201):               "the limit is 200",
		"random: {for: 1000000h}":                        "limit of 24h",
	} {
		if _, err := experiment.Read(write(t, content)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40s: got %v, want %s", content, err, want)
		}
	}
}

func TestTimeWithASpace(t *testing.T) {
	const stream, start = "streams: [{name: A}]\n", "deliver_policy: by_start_time, opt_start_time: TIME"
	for _, c := range []struct{ file, input string }{
		{stream + "consumers: [{stream: A, name: c, " + start + "}]", ""},
		{stream + "consumers: [input]", `{"stream_name": "A", "config": {"durable_name": "c", "pause_until": "TIME"}}`},
		{"streams: [{name: A}, input]", resource("Stream", "name: M, mirror: {name: A, optStartTime: TIME}")},
		{"streams: [{name: A}, {name: B}]\n" +
			"faults: [{fault: edit-stream, target: B, set: {sources: [{name: A, opt_start_time: 'TIME'}]}}]", ""},
	} {
		read := func(at string) (*experiment.File, error) {
			return readBeside(t, strings.ReplaceAll(c.file, "TIME", at), strings.ReplaceAll(c.input, "TIME", at))
		}
		f, err := read("2020-01-31 18:00:00+02:00")
		if err != nil {
			t.Fatalf("%v: %v", c, err)
		}
		if plan, _ := f.Plan().JSON(); !strings.Contains(string(plan), "2020-01-31T18:00:00+02:00") {
			t.Errorf("%v: the plan lacks the time: %s", c, plan)
		}
		if _, err := read("01/02/2020"); err == nil || !strings.Contains(err.Error(), "a time such as") {
			t.Errorf("%v: an ambiguous day gives %v", c, err)
		}
	}
}
