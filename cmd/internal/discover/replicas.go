package discover

import (
	"bytes"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/unibus/unibus/scenarios/workload"
)

// This file lowers the replica count of each stream that its cluster is too small for. Every other stream must keep its
// count: with more replicas it would survive faults that erase it in production, and with fewer it would lose data
// that production keeps.

// withCappedReplicas returns the entry for f in which no stream has more replicas than its cluster has nodes. The
// entry's 'replicas' key sets the count of all streams in the file. If the objects need different counts, the entry
// names a copy of the file instead.
func (d *Draft) withCappedReplicas(f objectFile) objectFile {
	counts := map[string]int{} // by stream name
	var distinct []int
	var lowered []string
	for _, o := range f.streams() {
		count := min(o.Replicas, len(d.siteOf(f, o).servers))
		counts[o.Stream] = count
		if !slices.Contains(distinct, count) {
			distinct = append(distinct, count)
		}
		if count < o.Replicas {
			lowered = append(lowered, fmt.Sprintf("%s for the stream %s", plural(count, "replica"), o.Stream))
		}
	}
	if len(lowered) == 0 {
		return f
	}
	d.note(Guessed, "%s in %s: the cluster is too small for more", listNames(lowered), f.File)
	consumerHasMore := slices.ContainsFunc(f.objects, func(o workload.Object) bool {
		return o.ConsumerConfig != nil && o.ConsumerConfig.Replicas > distinct[0]
	})
	if len(distinct) == 1 && !consumerHasMore {
		f.Replicas = distinct[0]
		return f
	}
	name := filepath.Join("replicas", strings.TrimSuffix(filepath.Base(f.File), filepath.Ext(f.File)))
	for exists(d.supportDir.path(name + ".json")) { // a file of the same name from another folder
		name += "_"
	}
	capped := d.rel(d.supportDir.write(name+".json", marshalWithReplicas(f.objects, counts)))
	d.note(LeftOut, "later changes to %s: the test reads %s, a copy with the lower replica counts", f.File, capped)
	f.File = capped
	return f
}

// marshalWithReplicas returns objects as a sequence of JSON exports. counts holds the replica count of each stream,
// which is also the limit for the stream's consumers.
func marshalWithReplicas(objects []workload.Object, counts map[string]int) string {
	var b bytes.Buffer
	for _, o := range objects {
		if o.StreamConfig != nil {
			config := *o.StreamConfig
			config.Replicas = counts[o.Stream]
			writeExport(&b, "", config)
			continue
		}
		config := *o.ConsumerConfig
		if limit, ok := counts[o.Stream]; ok {
			config.Replicas = min(config.Replicas, limit)
		}
		writeExport(&b, o.Stream, config)
	}
	return b.String()
}

// writeExport appends a stream's configuration to b, or the configuration of a consumer of the named stream.
func writeExport[Config any](b *bytes.Buffer, stream string, config Config) {
	e := json.NewEncoder(b)
	e.SetIndent("", "  ")
	e.SetEscapeHTML(false) // keeps the wildcard > readable
	// Encoding cannot fail, because the configuration was decoded from JSON.
	_ = e.Encode(struct {
		Stream string `json:"stream_name,omitempty"`
		Config Config `json:"config"`
	}{stream, config})
}
