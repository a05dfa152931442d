package calls

import (
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/fence"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file refuses stream settings with which nats-server can lose data in a way that no workaround prevents.
//
// Only the request that introduces such a setting is refused. A stream that already has it, from an earlier release or
// from another cluster, can still be declared, updated, restored, moved and promoted. Refusing those requests would
// cause an outage without removing the risk.

// An unsafeSetting is a combination of stream settings that the daemon refuses.
type unsafeSetting struct {
	workaround   workaround.ID
	objectStores bool // the setting is unsafe only in an object store
	present      func(*server.StreamConfig) bool
	refusal      string // the risk, and the safe alternative
}

var unsafeSettings = []unsafeSetting{{
	workaround: workaround.ProtectObjects, objectStores: true,
	present: func(c *server.StreamConfig) bool { return c.Retention != server.LimitsPolicy },
	refusal: "an object store would lose the chunks that its readers consume; use the retention policy limits",
}, {
	workaround: workaround.ProtectObjects, objectStores: true,
	present: func(c *server.StreamConfig) bool { return c.SubjectTransform != nil },
	refusal: "with a subject transform, an interrupted Put could destroy an object; remove subject_transform",
}, {
	workaround: workaround.ProtectObjects, objectStores: true,
	present: func(c *server.StreamConfig) bool { return c.DenyPurge },
	refusal: "an object store needs purges to replace an object; remove deny_purge, and seal the store or give its " +
		"users read access instead",
}, {
	workaround: workaround.ProtectObjects, objectStores: true,
	present: func(c *server.StreamConfig) bool { return c.AllowAtomicPublish || c.AllowBatchPublish },
	refusal: "an object that is put in a batch cannot be verified; remove allow_atomic and allow_batched",
}, {
	// This entry is a special case of the next. It also refuses to scale down a mirror that has these settings, because
	// that would turn a mirror that only ignores its limits into one that loses messages.
	workaround: workaround.MirrorDiscard,
	present:    func(c *server.StreamConfig) bool { return mirrorRejectsWhenFull(c) && c.Replicas == 1 },
	refusal:    "a full mirror with one replica and the discard policy new would skip messages; " + mirrorAlternative,
}, {
	workaround: workaround.MirrorDiscard,
	present:    mirrorRejectsWhenFull,
	refusal:    "a replicated mirror with the discard policy new would ignore its limits; " + mirrorAlternative,
}, {
	// After a crash, the server learns how much of a batch it has stored from the headers of the stream's last message
	// (batch_recovery.go). A message without interest takes a sequence but leaves no headers, and the server's copy of
	// the batch does not record the batch's first stream sequence. A stream in memory keeps nothing after a crash.
	workaround: workaround.BatchAtLimit,
	present: func(c *server.StreamConfig) bool {
		return c.AllowAtomicPublish && c.Retention == server.InterestPolicy && c.Replicas == 1 &&
			c.Storage != server.MemoryStorage
	},
	refusal: "with one replica and the retention policy interest, a crash could leave part of an atomic batch; " +
		"use three replicas or another retention policy, or remove allow_atomic",
}}

const mirrorAlternative = "use the discard policy old, or remove max_msgs, max_bytes and discard_new_per_subject"

func mirrorRejectsWhenFull(c *server.StreamConfig) bool {
	return c.Mirror != nil && (rejectsAtStreamLimit(c) || rejectsAtSubjectLimit(c))
}

func rejectsAtStreamLimit(c *server.StreamConfig) bool {
	return c.Discard == server.DiscardNew && (c.MaxMsgs > 0 || c.MaxBytes > 0)
}

func rejectsAtSubjectLimit(c *server.StreamConfig) bool { return c.DiscardNewPer && c.MaxMsgsPer > 0 }

// checkUnsafeSettings rejects a request to create or update a stream if the request introduces an unsafe setting.
func (a *admission) checkUnsafeSettings(c *seam.Call, next *server.StreamConfig) *server.ApiError {
	current := &server.StreamConfig{}
	a.js.WithAssignment(c.Account.Name, next.Name, func(s seam.Assignment) { current = s.Config })
	fromRestoreOrMove := c.Header(fence.Header) != ""
	promotesMirror := current.Mirror != nil && next.Mirror == nil // the stream gets the settings of its origin
	if fromRestoreOrMove || promotesMirror || next.Sealed {       // a sealed stream stores no more messages
		return nil
	}
	for _, s := range unsafeSettings {
		applies := !s.objectStores || isObjectStore(next)
		if applies && s.present(next) && !s.present(current) && a.workarounds.CountIfOn(s.workaround) {
			return server.NewJSStreamInvalidConfigError(fmt.Errorf("stream %s: %s", next.Name, s.refusal))
		}
	}
	return nil
}

// isObjectStore reports whether a stream has both the name and the subjects that object store clients use.
func isObjectStore(c *server.StreamConfig) bool {
	bucket, hasPrefix := strings.CutPrefix(c.Name, "OBJ_")
	return hasPrefix && slices.ContainsFunc(c.Subjects, func(subject string) bool {
		return server.SubjectsCollide(subject, "$O."+bucket+".>")
	})
}
