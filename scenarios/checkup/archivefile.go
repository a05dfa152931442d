package checkup

import (
	"archive/zip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"time"
)

// This file reads the monitoring responses in an archive of 'nats audit gather', so that 'chaos check' can examine
// a cluster without connecting to it (see archive.go).

// Limits on the uncompressed size of one file, and of all files of one server. Artifacts that are
// never read, such as profiles, connections and subscriptions, do not count.
const (
	maxArchivedFile   = 256 << 20
	maxArchivedServer = 1 << 30
)

const manifestName = "capture/misc/manifest.json"

// archive is an open zip file made by 'nats audit gather'. The format is specified by
// jsm.go/audit/archive. That package's reader is not used because it has no size limits and rejects
// the whole archive if one file is missing.
type archive struct {
	*zip.ReadCloser
	files    map[string]*zip.File  // by path in the archive
	servers  map[string][]artifact // by server name; sorted by path, which keeps pages in order
	clusters map[string]bool       // names of the clusters that were recorded
}

// artifact identifies a file in the archive that holds one response from a server.
type artifact struct{ file, kind, account string }

// endpointByKind maps the kinds of artifact that are replayed unchanged to their monitoring
// endpoints.
var endpointByKind = map[string]string{
	"variables": "varz", "routes": "routez", "gateways": "gatewayz", "leafs": "leafz", "health": "healthz",
}

// The kinds of artifact that hold JetStream data, in the order in which they are recorded.
const (
	jszArtifact     = "jetstream_info"
	accountArtifact = "account_jetstream_info"
	streamArtifact  = "stream_info"
)

func openArchive(file string) (*archive, error) {
	z, err := zip.OpenReader(file)
	if errors.Is(err, zip.ErrFormat) {
		return nil, errors.New("it is not a zip file, or it is truncated")
	} else if err != nil {
		return nil, err
	}
	a := &archive{ReadCloser: z, files: map[string]*zip.File{}, servers: map[string][]artifact{},
		clusters: map[string]bool{}}
	for _, f := range z.File {
		a.files[f.Name] = f
	}
	if err := a.readManifest(); err != nil {
		return nil, errors.Join(err, z.Close())
	}
	return a, nil
}

// readManifest fills a.servers and a.clusters from the manifest, which lists the tags of every
// file.
func (a *archive) readManifest() error {
	var manifest map[string][]struct{ Name, Value string }
	if err := a.decode(manifestName, &manifest); err != nil {
		return fmt.Errorf("%s: %w; is this an archive of 'nats audit gather'?", manifestName, err)
	}
	unpacked := map[string]uint64{}
	for _, file := range slices.Sorted(maps.Keys(manifest)) {
		tags := map[string]string{}
		for _, tag := range manifest[file] {
			tags[tag.Name] = tag.Value
		}
		server, kind := tags["server"], tags["artifact_type"]
		if endpointByKind[kind] == "" && kind != jszArtifact && kind != accountArtifact && kind != streamArtifact {
			continue
		}
		// A missing or oversized file does not count, because decode refuses it without unpacking it.
		if f := a.files[file]; f != nil && f.UncompressedSize64 <= maxArchivedFile {
			unpacked[server] += f.UncompressedSize64
		}
		if unpacked[server] > maxArchivedServer {
			return fmt.Errorf("the responses of %s unpack to more than %s", server, size(maxArchivedServer))
		}
		a.servers[server] = append(a.servers[server], artifact{file, kind, tags["account"]})
		a.clusters[tags["cluster"]] = true
	}
	return nil
}

// decode unpacks a JSON file from the archive and decodes it.
func (a *archive) decode(file string, into any) error {
	f := a.files[file]
	if f == nil {
		return fs.ErrNotExist
	}
	if f.UncompressedSize64 > maxArchivedFile { // archive/zip enforces the declared size
		return fmt.Errorf("it unpacks to more than %s", size(maxArchivedFile))
	}
	r, err := f.Open()
	if err != nil {
		return err
	}
	defer func() { _ = r.Close() }() // read-only
	b, err := io.ReadAll(r)          // the checksum is verified only at EOF
	if err != nil {
		return err
	}
	return json.Unmarshal(b, into)
}

// readResponse returns the response stored in a file. If the response is wrapped in a system API
// envelope, readResponse unwraps it and also returns the server's timestamp.
func (a *archive) readResponse(file string) (data json.RawMessage, at time.Time, err error) {
	if err := a.decode(file, &data); err != nil {
		return nil, at, err
	}
	var envelope struct {
		Server struct{ Time time.Time }
		Data   json.RawMessage
	}
	if err := json.Unmarshal(data, &envelope); err != nil || envelope.Data == nil {
		return data, at, err
	}
	return envelope.Data, envelope.Server.Time, nil
}
