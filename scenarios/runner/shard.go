package runner

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/scenarios/engine"
)

// Variables by which a scheduler tells one of several equal jobs which one it is, when --shard
// names only how many there are.
const (
	indexedJob   = "JOB_COMPLETION_INDEX" // Kubernetes, Indexed Job: from 0
	testSharding = "TEST_SHARD_INDEX"     // Bazel's test sharding: from 0
)

// Shard is one of Count equal parts of a run. The zero value is the whole run.
type Shard struct {
	Index, Count int // index from 1
}

// ParseShard reads "2/4". "/4" takes the index from the environment.
func ParseShard(s string, getenv func(string) string) (Shard, error) {
	if s == "" {
		return Shard{}, nil
	}
	bad := fmt.Errorf("--shard %q is not such as 2/4 (or /4 with %s or %s set)", s, indexedJob, testSharding)
	left, right, ok := strings.Cut(s, "/")
	count, err := strconv.Atoi(right)
	if !ok || err != nil {
		return Shard{}, bad
	}
	sh := Shard{Count: count}
	if left != "" {
		if sh.Index, err = strconv.Atoi(left); err != nil {
			return Shard{}, bad
		}
	} else {
		env := getenv(indexedJob)
		if env == "" {
			env = getenv(testSharding)
		}
		from0, err := strconv.Atoi(env)
		if err != nil {
			return Shard{}, bad
		}
		sh.Index = from0 + 1
	}
	if sh.Count < 1 || sh.Index < 1 || sh.Index > sh.Count {
		return Shard{}, fmt.Errorf("--shard: there is no part %d of %d", sh.Index, sh.Count)
	}
	return sh, nil
}

func (s Shard) String() string {
	if s.Count == 0 {
		return ""
	}
	return fmt.Sprintf("%d/%d", s.Index, s.Count)
}

// pick returns the scenarios of this shard, in their order. Each scenario, the longest first, goes
// to the shard with the least work. So all machines agree without talking to each other.
func (s Shard) pick(list []engine.Scenario) []engine.Scenario {
	if s.Count == 0 {
		return list
	}
	sorted := slices.Clone(list)
	slices.SortStableFunc(sorted, func(a, b engine.Scenario) int { return b.Seconds - a.Seconds })
	load := make([]int, s.Count)
	mine := map[string]bool{}
	for _, sc := range sorted {
		least := slices.Index(load, slices.Min(load))
		load[least] += max(sc.Seconds, 1)
		if least == s.Index-1 {
			mine[sc.Name] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(list), func(sc engine.Scenario) bool { return !mine[sc.Name] })
}

// applyShard keeps the scenarios of this shard. It notes the names of all, because a merge checks
// that no shard is missing.
func (s *session) applyShard() error {
	sh, err := ParseShard(s.opts.Shard, os.Getenv)
	if err != nil {
		return err
	}
	s.shard = sh
	for _, sc := range s.list {
		s.planned = append(s.planned, sc.Name)
	}
	slices.Sort(s.planned)
	if r := s.opts.resumed; r != nil && r.allShards && sh.Count > 0 {
		elsewhere := func(sc engine.Scenario) bool { return !slices.Contains(r.run.Scenarios, sc.Name) }
		s.list = slices.DeleteFunc(s.list, elsewhere)
	} else {
		s.list = sh.pick(s.list)
	}
	if len(s.list) == 0 {
		return errors.New("--shard: there are more parts than scenarios, and nothing is left for this one")
	}
	if sh.Count == 0 {
		return nil
	}
	if !s.opts.Seeded {
		return errors.New("--shard needs --seed: all shards of a run must have the same")
	}
	s.opts.RunID = cmp.Or(s.opts.RunID, s.sharedRunID())
	return nil
}

// sharedRunID derives the id of a run from what all its shards have in common.
func (s *session) sharedRunID() string {
	o := s.opts
	sum := sha256.Sum256(fmt.Appendln(nil, s.planned, s.shard.Count, o.Full, o.Random.Flags()))
	return fmt.Sprintf("seed-%d-%x", o.Seed, sum[:4])
}
