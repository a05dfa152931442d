package experiment

import (
	"encoding/json"
	"errors"
	"reflect"

	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// Kinds of buckets.
const (
	keyValue    = "key-value"
	objectStore = "object-store"
)

var bucketSettings = reflect.TypeFor[workload.BucketConfig]()

// bucket is a file, or the settings of a key-value bucket or an object store.
type bucket struct {
	Line     int    // in the file
	File     string `yaml:"file,scalar" doc:"NACK resources, or from 'nats stream info KV_NAME --json'"`
	Name     string `yaml:"name" doc:"the name of the bucket"`
	Kind     string `yaml:"kind" words:"bucket" doc:"default: key-value"`
	Replicas int    `yaml:"replicas" words:"replicas" doc:"copies of each value: 1 to 5; default: 3"`
	Account  string `yaml:"account" doc:"default: cluster.account"`
	Cluster  string `yaml:"cluster" doc:"the cluster, or the leaf with a domain, that has it; default: the first"`
	arguments
}

func (*bucket) variants() (string, []variant) { return "", []variant{{keys: bucketSettings}} }

// streamOf returns a bucket as an entry of 'streams'.
func (f *File) streamOf(b bucket) (s Stream, err error) {
	s = Stream{Line: b.Line, File: b.File, Replicas: b.Replicas, Account: b.Account, Cluster: b.Cluster}
	if b.File == "" {
		settings := object{"num_replicas": min(cluster.DefaultSize, f.sizeOf(b.Cluster))}
		overlay(settings, b.args, object{"bucket": b.Name})
		s.args, err = bucketStream(b.Kind, settings)
	} else if b.Name != "" || b.Kind != "" || len(b.args) > 0 {
		err = errors.New("a bucket from a file takes only 'replicas', 'account' and 'cluster'")
	}
	return s, err
}

func (o *objectFile) addBucket(kind string, settings object, d dialect) error {
	settings, err := d.translate(settings, bucketSettings)
	if err != nil {
		return err
	}
	settings, err = bucketStream(kind, settings)
	o.streams = append(o.streams, settings)
	return err
}

// bucketStream returns the settings of the stream that holds a bucket.
func bucketStream(kind string, settings object) (object, error) {
	external(settings)
	var config workload.BucketConfig
	b, _ := json.Marshal(settings) // plain values
	if err := json.Unmarshal(b, &config); err != nil {
		return nil, err
	}
	stream := config.KeyValue
	if kind == objectStore {
		stream = config.ObjectStore
	}
	c, err := stream()
	return asObject(c), err
}
