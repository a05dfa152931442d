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

// Limits on what is unpacked of an archive. Profiles, connections and subscriptions are not.
const (
	maxArchivedFile   = 256 << 20
	maxArchivedServer = 1 << 30
)

const manifestName = "capture/misc/manifest.json"

// archive is a file of 'nats audit gather'. jsm.go/audit/archive specifies the format; its own
// reader has no limits, and gives up on the whole if one file is missing.
type archive struct {
	*zip.ReadCloser
	files    map[string]*zip.File
	servers  map[string][]artifact // pages are in order
	clusters map[string]bool
}

// artifact is one answer of a server.
type artifact struct{ file, kind, account string }

// serverEndpoints names the monitoring endpoint of each kind of artifact that has a single page.
var serverEndpoints = map[string]string{
	"variables": "varz", "routes": "routez", "gateways": "gatewayz", "leafs": "leafz", "health": "healthz",
}

// The other kinds that are read, in the order in which they are gathered.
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
	a := &archive{z, map[string]*zip.File{}, map[string][]artifact{}, map[string]bool{}}
	for _, f := range z.File {
		a.files[f.Name] = f
	}
	if err := a.readManifest(); err != nil {
		return nil, errors.Join(err, z.Close())
	}
	return a, nil
}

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
		if serverEndpoints[kind] == "" && kind != jszArtifact && kind != accountArtifact && kind != streamArtifact {
			continue
		}
		if f := a.files[file]; f != nil && f.UncompressedSize64 <= maxArchivedFile {
			unpacked[server] += f.UncompressedSize64
		}
		if unpacked[server] > maxArchivedServer {
			return fmt.Errorf("the answers of %s unpack to more than %s", server, size(maxArchivedServer))
		}
		a.servers[server] = append(a.servers[server], artifact{file, kind, tags["account"]})
		a.clusters[tags["cluster"]] = true
	}
	return nil
}

func (a *archive) decode(file string, into any) error {
	f := a.files[file]
	if f == nil {
		return fs.ErrNotExist
	}
	if f.UncompressedSize64 > maxArchivedFile { // the zip reader holds a file to this size
		return fmt.Errorf("it unpacks to more than %s", size(maxArchivedFile))
	}
	r, err := f.Open()
	if err != nil {
		return err
	}
	defer func() { _ = r.Close() }() // read-only
	b, err := io.ReadAll(r)          // to the end, where the checksum is compared
	if err != nil {
		return err
	}
	return json.Unmarshal(b, into)
}

// answer returns an artifact without its envelope, and the server's time if it has an envelope.
func (a *archive) answer(file string) (data json.RawMessage, at time.Time, err error) {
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
