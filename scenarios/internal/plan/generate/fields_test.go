//go:build long

package generate_test

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/plan/generate"
)

// leftOut says why a field is never drawn.
func leftOut() map[string]string {
	return map[string]string{
		"StreamConfig.Template":     "servers have dropped templates",
		"StreamConfig.MirrorDirect": "the model cannot tell whether the origin or a mirror answered",
	}
}

// A new field in nats.go fails this test, until a feature draws it.
func TestEveryFieldOfAConfigurationIsDrawn(t *testing.T) {
	t.Parallel()
	var features []string
	for _, f := range generate.Features() {
		if f.Name != "invalid" { // it sets any field
			features = append(features, f.Name)
		}
	}
	drawn := fields{}
	drawn.add(reflect.ValueOf(jetstream.StreamConfig{}))
	drawn.add(reflect.ValueOf(jetstream.ConsumerConfig{}))
	const mostRuns = 12 // one or two are usual
	for seed := uint64(1); seed <= mostRuns && len(drawn.missing()) > 0; seed++ {
		g := &generate.Generator{Features: features, Clients: 4, Streams: 24, Rate: 500}
		for _, op := range record(t, withoutAudit{g}, 1, seed, 1000).Ops {
			drawn.addRequest(op)
		}
	}
	if missing := drawn.missing(); len(missing) > 0 {
		t.Errorf("no feature draws %s: add one, or give a reason in leftOut", missing)
	}
	for name := range leftOut() {
		if is, exists := drawn[name]; is || !exists {
			t.Errorf("%s is drawn, or is no field: remove it from leftOut", name)
		}
	}
}

// fields says for each, such as "StreamConfig.MaxAge", whether a request has set it.
type fields map[string]bool

func (f fields) add(config reflect.Value) {
	for i := range config.NumField() {
		name := config.Type().Name() + "." + config.Type().Field(i).Name
		f[name] = f[name] || !config.Field(i).IsZero()
	}
}

func (f fields) addRequest(op history.Op) {
	calls := func(api string) bool { return strings.HasPrefix(op.Key, jetstream.DefaultAPIPrefix+api) }
	var stream jetstream.StreamConfig
	var consumer struct{ Config jetstream.ConsumerConfig }
	switch {
	case (calls("STREAM.CREATE") || calls("STREAM.UPDATE")) && json.Unmarshal([]byte(op.Wire.Data), &stream) == nil:
		f.add(reflect.ValueOf(stream))
	case calls("CONSUMER.") && json.Unmarshal([]byte(op.Wire.Data), &consumer) == nil:
		f.add(reflect.ValueOf(consumer.Config))
	}
}

func (f fields) missing() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(f)), func(name string) bool {
		return f[name] || leftOut()[name] != ""
	})
}
