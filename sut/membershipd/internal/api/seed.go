package api

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/secret"
)

const (
	settingSeed   = control.ReservedPrefix + "seed" // the record of the import, in the bucket of settings
	seedMarker    = "seed.json"                     // a copy of it in the data directory, readable without quorum
	seedInterval  = time.Second                     // between two attempts
	seedUsersMax  = 16
	seedImporting = "importing"
	seedDone      = "done"
	seedRefused   = "refused" // users existed before any seed file was imported
)

// ErrSeed is wrapped by errors about a seed file.
var ErrSeed = errors.New("seed file")

// ErrSeedRefused means that the cluster already had its first users from elsewhere.
var ErrSeedRefused = errors.New("refused")

// SeedFile holds the first administrators of a cluster. It contains no secret. But who can change
// it before the first start owns the cluster.
type SeedFile struct {
	Schema int                      `json:"schema"`
	Users  []control.UserAddRequest `json:"users"`
}

// AddToSeedFile adds a user with a built-in role to the seed file, and creates the file if
// necessary. The same name and key again change nothing.
func AddToSeedFile(path, name, nkey, role string) (changed bool, err error) {
	f, err := readSeedFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = SeedFile{Schema: access.Schema}, nil
	}
	if err != nil {
		return false, err
	}
	for _, u := range f.Users {
		if u.Name == name && u.Key == nkey {
			return false, nil
		}
	}
	f.Users = append(f.Users, control.UserAddRequest{Name: name, Key: nkey, Role: role})
	if err := f.check(); err != nil {
		return false, err
	}
	b, err := json.MarshalIndent(f, "", "  ")
	if err != nil {
		return false, fmt.Errorf("encode the seed file: %w", err)
	}
	return true, durable.Replace(path, append(b, '\n'))
}

// check requires users that can all be added, and at least one administrator.
func (f SeedFile) check() error {
	if f.Schema != access.Schema {
		return fmt.Errorf("%w: schema %d, but this build knows %d", ErrSeed, f.Schema, access.Schema)
	}
	if len(f.Users) == 0 || len(f.Users) > seedUsersMax {
		return fmt.Errorf("%w: %d users, want 1 to %d", ErrSeed, len(f.Users), seedUsersMax)
	}
	names, keys, admin := map[string]bool{}, map[string]bool{}, false
	for _, u := range f.Users {
		if err := checkAdd(u); err != nil {
			return fmt.Errorf("%w: %w", ErrSeed, err)
		}
		if !slices.ContainsFunc(access.Builtins(), func(r access.Role) bool { return r.Name == u.Role }) {
			return fmt.Errorf("%w: the role %q of %q is not built in, and other roles do not exist before the "+
				"cluster does", ErrSeed, u.Role, u.Name)
		}
		if skeleton := access.Skeleton(u.Name); names[skeleton] || keys[u.Key] {
			return fmt.Errorf("%w: the name or the key of %q, or a similar name, appears twice", ErrSeed, u.Name)
		}
		names[access.Skeleton(u.Name)], keys[u.Key] = true, true
		admin = admin || u.Role == access.RoleAdmin
	}
	if !admin {
		return fmt.Errorf("%w: no user has the role %q", ErrSeed, access.RoleAdmin)
	}
	return nil
}

func readSeedFile(path string) (SeedFile, error) {
	b, err := secret.Read(path)
	if err != nil {
		return SeedFile{}, fmt.Errorf("read the seed file: %w", err)
	}
	return parseSeedFile(b)
}

func parseSeedFile(b []byte) (SeedFile, error) {
	var f SeedFile
	if err := json.Unmarshal(b, &f); err != nil {
		return SeedFile{}, fmt.Errorf("%w: not valid JSON: %w", ErrSeed, err)
	}
	return f, f.check()
}

func (f SeedFile) digest() string {
	b, err := json.Marshal(f)
	if err != nil {
		return "" // no file has this digest
	}
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// seedState is the cluster's record of its import.
type seedState struct {
	State  string    `json:"state"` // importing, done or refused
	Digest string    `json:"digest"`
	Node   string    `json:"node"`
	When   time.Time `json:"when"`
}

// Seeder imports this node's seed file, once in the life of the cluster:
//
//	no record, no users                  -> write "importing", add the users, write "done"
//	"importing" with this file's digest  -> a node died during the import: continue
//	"done" with this file's digest       -> nothing to do; the flag can go
//	anything else                        -> refuse the file
type Seeder struct {
	api    *Server
	log    *slog.Logger
	dir    string
	file   *SeedFile
	status atomic.Pointer[string]
}

// LoadSeed reads the seed file, if any. It refuses a file if this node knows that the cluster
// imported another one.
func LoadSeed(path, dataDir string, log *slog.Logger) (*SeedFile, error) {
	if path == "" {
		return nil, nil
	}
	marker, known := readSeedMarker(dataDir)
	f, err := readSeedFile(path)
	if errors.Is(err, fs.ErrNotExist) && known {
		log.Warn("the seed file is gone, and no longer needed: the cluster has its users. Remove the flag",
			"file", path)
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	switch {
	case !known, mutant.Planted == mutant.SeedTwice:
		return &f, nil
	case marker.Digest == f.digest() && marker.State == seedDone:
		log.Warn("the seed file was already imported when the cluster formed. Remove the flag", "file", path,
			"imported", marker.When)
		return nil, nil
	}
	return nil, fmt.Errorf("%w: %w: the cluster has had its first users since %s, by node %s. Add others with "+
		"\"user add --store kv\", and remove --seed-file",
		ErrSeed, ErrSeedRefused, marker.When.Format(time.RFC3339), marker.Node)
}

func readSeedMarker(dir string) (seedState, bool) {
	b, err := os.ReadFile(filepath.Join(dir, seedMarker))
	if err != nil {
		return seedState{}, false
	}
	var s seedState
	return s, json.Unmarshal(b, &s) == nil && s.State != ""
}

// NewSeeder returns a Seeder. file may be nil.
func NewSeeder(a *Server, dataDir string, file *SeedFile) *Seeder {
	return &Seeder{api: a, log: a.log, dir: dataDir, file: file}
}

// Outcome returns what became of the seed file, "" so far for nothing.
func (s *Seeder) Outcome() string {
	if told := s.status.Load(); told != nil {
		return *told
	}
	return ""
}

// Run returns when the cluster has decided about the file.
func (s *Seeder) Run(ctx context.Context) {
	if s.file == nil {
		return
	}
	for ctx.Err() == nil {
		done, err := s.step(ctx)
		if err != nil && ctx.Err() == nil {
			s.log.Debug("seed: retry", "error", err)
		}
		if done {
			return
		}
		await.Sleep(ctx, seedInterval)
	}
}

func (s *Seeder) step(ctx context.Context) (done bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	m, err := s.api.read(ctx, settingSeed)
	if err != nil {
		return false, err
	}
	var have seedState
	if m.Seq > 0 {
		if err := json.Unmarshal(m.Data, &have); err != nil {
			return true, s.refuse(have, "cannot read the record of the import")
		}
	}
	switch {
	case m.Seq == 0:
		return s.claim(ctx)
	case (have.State == seedImporting || mutant.Planted == mutant.SeedTwice) && have.Digest == s.file.digest():
		return s.add(ctx, have, m.Seq)
	}
	err = s.recordOutcome(ctx, have)
	return err == nil, err
}

// claim starts the import, unless the cluster already has users.
func (s *Seeder) claim(ctx context.Context) (bool, error) {
	if err := s.api.catchUp(ctx, access.Users); err != nil {
		return false, err
	}
	if !s.api.users.Loaded() {
		return false, errors.New("the users are not loaded yet")
	}
	state := seedState{State: seedImporting, Digest: s.file.digest(), Node: s.api.node, When: time.Now().UTC()}
	if stats := s.api.users.Index().Stats(); stats.Users+stats.Quarantined > 0 {
		state.State = seedRefused
	}
	_, err := s.write(ctx, state, 0)
	return false, err // the next step reads the outcome
}

func (s *Seeder) write(ctx context.Context, state seedState, expect uint64) (uint64, error) {
	body, err := json.Marshal(state)
	if err != nil {
		return 0, err
	}
	return s.api.write(ctx, s.caller(), "seed.import", settingSeed, string(body), &streams.Expect{Seq: expect})
}

// caller is the author of the changes in the audit trail.
func (s *Seeder) caller() caller {
	return caller{key: "seed-file", control: access.ControlWrite, own: true}
}

func (s *Seeder) add(ctx context.Context, state seedState, expect uint64) (bool, error) {
	for _, u := range s.file.Users {
		_, err := s.api.commit(ctx, s.caller(), "seed.import", access.Users, func(caller) (plan, error) {
			if mutant.Planted == mutant.SeedTwice {
				return plan{key: u.Name, record: access.User{Schema: access.Schema, Name: u.Name, Key: u.Key,
					Role: u.Role, Created: time.Now().UTC()}}, nil
			}
			u.UnlessDeleted = true
			return s.api.planAdd(u, nil)
		})
		var e *control.Error
		if errors.As(err, &e) && e.Code == control.Conflict {
			s.log.Error("cannot add a user of the seed file", "user", u.Name, "error", err)
			continue
		}
		if err != nil {
			return false, err
		}
	}
	state.State = seedDone
	_, err := s.write(ctx, state, expect)
	if err == nil {
		s.log.Info("imported the seed file", "users", len(s.file.Users))
	}
	if mutant.Planted == mutant.SeedTwice {
		return err == nil, err
	}
	return false, err
}

// recordOutcome writes the cluster's decision to disk.
func (s *Seeder) recordOutcome(ctx context.Context, have seedState) error {
	b, err := json.Marshal(have)
	if err != nil {
		return err
	}
	if err := durable.Replace(filepath.Join(s.dir, seedMarker), append(b, '\n')); err != nil {
		return err
	}
	switch {
	case have.State == seedDone && have.Digest == s.file.digest():
		if err := s.api.catchUp(ctx, access.Users); err != nil {
			return err
		}
		s.setStatus("imported")
		return nil
	case have.State == seedRefused:
		return s.refuse(have, "the cluster had users before")
	}
	return s.refuse(have, "another one was imported")
}

func (s *Seeder) refuse(have seedState, why string) error {
	s.setStatus("refused: " + why)
	s.log.Error("the seed file is refused; remove --seed-file", "why", why, "decided", have.When, "by", have.Node)
	return nil
}

func (s *Seeder) setStatus(what string) { s.status.Store(&what) }
