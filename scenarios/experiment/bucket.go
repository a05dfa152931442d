package experiment

import (
	"encoding/json"
	"errors"
	"reflect"

	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// This file converts the buckets of an experiment file to streams. JetStream stores a key-value bucket or an object
// store in a backing stream, so the rest of the package handles only streams.

// Kinds of buckets.
const (
	kindKeyValue    = "key-value"
	kindObjectStore = "object-store"
)

var bucketConfigType = reflect.TypeFor[workload.BucketConfig]()

// bucket is an entry of 'buckets': a key-value bucket or an object store, given as settings or as a file name.
type bucket struct {
	Line     int    // in the file
	File     string `yaml:"file,scalar" doc:"NACK resources, or the output of 'nats stream info KV_NAME --json'"`
	Name     string `yaml:"name" doc:"the name of the bucket"`
	Kind     string `yaml:"kind" words:"bucket" doc:"the kind of bucket; default: key-value"`
	Replicas int    `yaml:"replicas" words:"replicas" doc:"the number of replicas: 1 to 5; default: 3"`
	Account  string `yaml:"account" doc:"the bucket's account; default: cluster.account"`
	Cluster  string `yaml:"cluster" doc:"the cluster, or leaf with a domain, to create it in; default: the first"`

	arguments // provides args, the keys that this struct does not declare, such as history
}

// variants tells the decoder that an entry also accepts the keys of bucketConfigType; see keys.go.
func (*bucket) variants() (string, []variant) { return "", []variant{{keysType: bucketConfigType}} }

// bucketAsStream converts an entry of 'buckets' to an entry of 'streams' for the bucket's backing stream.
func (f *File) bucketAsStream(b bucket) (s Stream, err error) {
	s = Stream{Line: b.Line, File: b.File, Replicas: b.Replicas, Account: b.Account, Cluster: b.Cluster}
	if b.File == "" {
		// The default replica count must fit the cluster. overlay then applies the user's keys, and the name.
		settings := object{"num_replicas": min(cluster.DefaultSize, f.initialClusterSize(b.Cluster))}
		overlay(settings, b.args, object{"bucket": b.Name})
		s.args, err = bucketStreamSettings(b.Kind, settings)
	} else if b.Name != "" || b.Kind != "" || len(b.args) > 0 {
		err = errors.New("a bucket from a file takes only 'replicas', 'account' and 'cluster': remove its other keys")
	}
	return s, err
}

// addBucket adds the backing stream of a bucket that a file of definitions contains. d translates that file's
// spelling of the settings, such as NACK's.
func (o *objectFile) addBucket(kind string, settings object, d dialect) error {
	settings, err := d.translate(settings, bucketConfigType)
	if err != nil {
		return err
	}
	settings, err = bucketStreamSettings(kind, settings)
	o.streams = append(o.streams, settings)
	return err
}

// bucketStreamSettings converts a bucket's settings to the settings of its backing stream.
func bucketStreamSettings(kind string, settings object) (object, error) {
	expandDomains(settings) // turns 'domain' in a mirror or source into an external API prefix
	var config workload.BucketConfig
	b, _ := json.Marshal(settings) // cannot fail: decoded values
	if err := json.Unmarshal(b, &config); err != nil {
		return nil, err
	}
	toStreamConfig := config.KeyValue
	if kind == kindObjectStore {
		toStreamConfig = config.ObjectStore
	}
	c, err := toStreamConfig()
	return asObject(c), err
}
