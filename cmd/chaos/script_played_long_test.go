//go:build long

package main

import "testing"

func TestAStepHappensAsWrittenOrTheRunIsInconclusive(t *testing.T) {
	t.Parallel()
	const (
		single  = "cluster: {size: 1}\nstreams: [{name: S, subjects: [s], max_msgs: 3, discard: new}]\nscript:\n"
		onThird = "cluster: {nodes: {n3: {tags: [safe]}}}\n" +
			"streams: [{name: S, subjects: [s], replicas: 1, placement: {tags: [safe]}}]\nscript:\n"
		killFirst, heal = "- kill: {target: n1, label: x}\n", "\n- heal: x"
		restore         = "- delete-stream: S\n- restore-stream: S\n"
	)
	for name, c := range map[string]struct {
		script string
		code   int
		says   string
	}{
		"a client reconnects before it sends": {onThird + killFirst + "- {publish: s, want: {seq: 1}}" + heal,
			exitOK, "PASS as-wanted"},
		"a subscriber reconnects before another client sends": {onThird + "- subscribe: a\n" + killFirst +
			"- {publish: {subject: a, core: true}, from: n3}\n- {received: a, want: {messages: 1, within: 2s}}" + heal,
			exitOK, "PASS as-wanted"},
		"an unsent request is no error of the server": {single + killFirst + "- {publish: s, want: {error: true}}" + heal,
			exitInconclusive, "the client could not send it"},
		"a client stays on its node": {onThird + killFirst + "- {publish: s, from: n1, want: {seq: 1}}" + heal,
			exitInconclusive, "the client could not send it"},
		"a client counts only its own messages": {onThird + "- {subscribe: a, from: n2}\n- {subscribe: a, from: n3}\n" +
			"- publish: {subject: a, core: true}\n- wait: 1s\n- {received: a, from: n3, want: {messages: 1}}",
			exitOK, "PASS as-wanted"},
		"a subscriber without a connection proves nothing": {onThird + "- {subscribe: a, from: n1}\n" + killFirst +
			"- {received: a, want: {messages: 0}}" + heal, exitInconclusive, "its subscriber has no connection"},
		"a queue group may lose a member": {onThird + "- {subscribe: {subject: a, queue: q}, from: n1}\n" +
			"- {subscribe: {subject: a, queue: q}, from: n2}\n" + killFirst +
			"- wait: 1s\n" + // until n2 sees its routes close, it may send the message to the dead member
			"- {publish: {subject: a, core: true}, from: n2}\n- {received: a, want: {messages: 1, within: 2s}}" + heal,
			exitOK, "PASS as-wanted"},
		"a message on its way is received": {onThird + "- {subscribe: a, from: n3}\n- publish: {subject: a, core: true}\n" +
			"- {received: a, want: {messages: 0}}", exitFail, "FAIL as-wanted"},
		"a subscription does not answer": {single + "- publish: {subject: s, count: 3}\n- subscribe: s\n" +
			"- {publish: s, want: {error: false}}", exitFail, "FAIL as-wanted"},
		"a crash does not come in time": {single + "- crash: {target: n1, file: .blk, write: 50, within: 1s}",
			exitInconclusive, "n1 did not reach change 50"},
		"a crash does not come before the heal": {single + "- crash: {target: n1, file: .blk, write: 50, within: 0s}",
			exitInconclusive, "before the fault was healed"},
		"a request causes the crash": {single + "- crash: {target: n1, file: .blk, within: 0s, label: x}\n" +
			"- {publish: s, want: {error: no answer}}" + heal, exitOK, "PASS as-wanted"},
		"the probe does not see a fault": {single + killFirst + "- clock-forward: {target: n1, for: 0s}" + heal,
			exitInconclusive, "line 5, clock-forward"},
		"an action has nothing to do": {onThird + "- move-stream: {target: S, tags: [safe]}",
			exitInconclusive, "already in the requested state"},
		"the preferred node leads already": {"streams: [{name: S, subjects: [s]}]\nscript:\n" +
			"- step-down: {target: S, preferred: n2, repeat: 2}\n- {publish: s, want: {seq: 1}}", exitOK, "PASS as-wanted"},
		"no convergence during a fault": {single + killFirst + "- converge" + heal, exitInconclusive, "cannot converge"},
		"each restore is complete": {"streams: [{name: S, subjects: [s]}]\nscript:\n- publish: s\n- backup-stream: S\n" +
			restore + restore + restore + restore + "- {info: S, want: {messages: 1, within: 10s}}", exitOK, "PASS as-wanted"},
		"a stored message has the header Status": {"cluster: {size: 1}\nstreams: [{name: S, subjects: [s]}]\nscript:\n" +
			"- publish: {subject: s, count: 3, headers: {Status: 404}}\n- consumer: {stream: S, name: c}\n" +
			"- {fetch: {consumer: c, batch: 3}, want: {messages: 3}}", exitOK, "PASS model-allows"},
	} {
		t.Run(name, func(t *testing.T) {
			simulateScript(t, "run", write(t, c.script, t.TempDir(), "chaos.yaml"), c.code, c.says)
		})
	}
}
