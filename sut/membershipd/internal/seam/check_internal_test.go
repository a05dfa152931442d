package seam

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

func TestJudgeVersions(t *testing.T) {
	t.Parallel()
	tested := []string{"v2.15.3", "v2.15.5"}
	for version, runs := range map[string]bool{"v2.15.3": true, "v2.15.4": true, "v2.15.10": true, "v2.15.2": false,
		"v2.15.6-RC.1": false, "v2.16.0": false, "v2.14.9": false, "v3.15.6": false, "vnext": false} {
		for _, allow := range []bool{false, true} {
			untested, err := checkVersion(version, tested, allow)
			if untested == slices.Contains(tested, version) || errors.Is(err, ErrUntested) == (runs || allow) {
				t.Errorf("%s, allowed %v: untested is %v, with the error %v", version, allow, untested, err)
			}
		}
	}
}

func TestServerHasEachField(t *testing.T) {
	t.Parallel()
	if err := CheckLayout(); err != nil {
		t.Error(err)
	}
}

func TestServerPassesSelfTest(t *testing.T) {
	t.Parallel()
	if err := selfTest(); err != nil {
		t.Error(err)
	}
}

func TestSelfTestNamesRewordedLines(t *testing.T) {
	own := logPatterns
	defer func() { logPatterns = own }()
	logPatterns = slices.Clone(own)
	for i := range logPatterns {
		logPatterns[i].format += "!"
	}
	err := selfTest()
	for _, x := range logPatterns {
		if !errors.Is(err, ErrServerMismatch) ||
			strings.Contains(err.Error(), `"`+x.format) != slices.Contains(selfTestEvents, x.kind) {
			t.Errorf("%q: got %v", x.format, err)
		}
	}
}

func TestCheckNamesEveryMissingField(t *testing.T) {
	defer func(own []error) { layoutErrors = own }(layoutErrors)
	type unknown opaque
	find[raft, uint64]("gone")
	find[raft, int64]("term")
	find[raft, uint64]("commit.seq")
	find[unknown, bool]("closed")
	find[consumer, *consumer]("mset")
	find[stream, *ipQueue[*pubMsg]]("msgs")
	find[memStore, func(*inMsg) bool]("pmsgcb")
	find[jsPubMsg, string]("subj") // promoted
	checkSameLayout[ddentry, MsgID]("id", "ts", "seq")
	_, err := Check(true)
	for name := range strings.FieldsSeq("raft.gone raft.term raft.commit.seq unknown.closed consumer.mset stream.msgs " +
		"memStore.pmsgcb jsPubMsg.subj ddentry") {
		if !errors.Is(err, ErrServerMismatch) || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: got %v", name, err)
		}
	}
	if _, err := SetListener(nil, nil); !errors.Is(err, ErrServerMismatch) || JetStreamOf(nil) != nil ||
		StreamReplicas(nil) != nil {
		t.Errorf("the package reaches into a server that it does not know: %v", err)
	}
}
