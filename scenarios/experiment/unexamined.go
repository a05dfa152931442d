package experiment

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/workload"
)

// nameUnexamined names the parts of the file that no claim is about.
func (f *File) nameUnexamined(r *engine.Run) {
	for _, o := range f.Objects {
		if sentence := f.unexamined(o); sentence != "" {
			r.NotExamined(sentence)
		}
	}
	for _, l := range f.Load {
		if l.Do == doPublish && f.Checks.LostMessages == anyLoss {
			r.NotExamined(fmt.Sprintf("The messages of the stream %s: the file says 'lost_messages: any'.", l.To))
		}
	}
	for _, note := range f.LeftOut {
		r.NotExamined("A part of your configuration: " + strings.TrimSuffix(note, ".") + ".")
	}
}

// unexamined is "" for an object whose messages a claim is about.
func (f *File) unexamined(o workload.Object) string {
	switch {
	case o.ConsumerConfig != nil:
		return fmt.Sprintf("The consumer %s of %s: it is created, but no claim is about its state or its deliveries.",
			o.ConsumerConfig.Durable, o.Stream)
	case len(origins(o)) > 0:
		if why := f.incomparable(o); why != "" {
			return fmt.Sprintf("The messages of %s: they are not compared with %s, because %s.", title(o),
				strings.Join(originNames(o), " and "), why)
		}
	case !slices.ContainsFunc(f.Load, func(l Load) bool {
		return l.stream() == o.Stream && l.Do != doOrdered && l.Do != doWatch
	}):
		return fmt.Sprintf("The messages of %s: no test client writes to it, so a lost one is not noticed.", title(o))
	}
	return ""
}

// title is such as "the mirror COPY".
func title(o workload.Object) string {
	if name, ok := strings.CutPrefix(o.Stream, "KV_"); ok {
		return fmt.Sprintf("the bucket %s (%s)", name, o.Stream)
	}
	if name, ok := strings.CutPrefix(o.Stream, "OBJ_"); ok {
		return fmt.Sprintf("the object store %s (%s)", name, o.Stream)
	}
	if o.StreamConfig.Mirror != nil {
		return "the mirror " + o.Stream
	}
	return "the stream " + o.Stream
}

// noteDropped notes the settings of an exported stream or consumer that the test does not apply:
// its placement, and keys that the type of its configuration lacks.
func (f *File) noteDropped(file string, exported []byte, config reflect.Type) {
	var settings map[string]json.RawMessage
	info := struct {
		Config json.RawMessage `json:"config"`
	}{exported}
	if json.Unmarshal(exported, &info) != nil || json.Unmarshal(info.Config, &settings) != nil {
		return // reading the object has reported it
	}
	var known []string
	for _, field := range reflect.VisibleFields(config) {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		known = append(known, name)
	}
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		switch {
		case slices.Contains([]string{"null", "false", "0", `""`, "{}", "[]"}, string(settings[key])):
		case key == "placement":
			f.LeftOut = append(f.LeftOut, file+": the placement is left out, because the test has other nodes")
		case !slices.Contains(known, strings.ToLower(key)):
			f.LeftOut = append(f.LeftOut, fmt.Sprintf("%s: the setting %q is unknown, and is left out", file, key))
		}
	}
}
