package seam

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"unicode"
	"unicode/utf8"
)

// example returns a line of this text, and its event. name is that of the stream and the consumer.
func (x logPattern) example(name string) (format string, v []any, want Event) {
	want.Kind = x.kind
	for _, a := range x.args {
		var value any = name
		switch a {
		case argAccount:
			value, want.Account = "BUS", "BUS"
		case argStream:
			want.Stream = name
		case argConsumer:
			want.Consumer = name
		case argGroup:
			want.Group = name
		case argPath:
			want.Path = name
		case argRefusal:
			value = "'Authorization Violation'"
		case argFirstAttempt:
			value = 1
		case argClosed:
			value, want.Err = syscall.ECONNRESET, syscall.ECONNRESET
		case argCause, argNoLeader, argNoSpace:
			want.Err = fmt.Errorf("%w for %s", map[arg]error{argCause: syscall.EIO, argNoSpace: syscall.ENOSPC,
				argNoLeader: errors.New(noLeaderText)}[a], name)
			value = want.Err
		}
		v = append(v, value)
	}
	return map[logSource]string{fromStore: "Filestore [" + name + "] ", fromRaft: "RAFT [id - S-R3F-x] ",
		fromRoute: "192.0.2.1:5 - rid:9 - "}[x.source] + x.format, v, want
}

// FuzzUsersText puts a text wherever the server puts those of users.
func FuzzUsersText(f *testing.F) {
	for _, x := range logPatterns {
		format, _, _ := x.example("S")
		f.Add(format)
	}
	for _, s := range []string{"100%", "%[2]*s%%", `" - %s\`, "a]", "a\nlevel=ERROR\x1b", "\xff", noLeaderText,
		noSpaceText, "Route Error 'Authorization Violation'"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, user string) {
		name := strings.Join(strings.FieldsFunc(user, func(r rune) bool { return strings.ContainsRune(" \t\r\n\f", r) }), "")
		client, store := fmt.Sprintf("192.0.2.1:5 - cid:9 - %q - %q - ", user, user), "Filestore ["+name+"] "
		silent := func(level logLevel, format string, v ...any) {
			if e := matchLine(level, format, v); e.Kind != noEvent {
				t.Errorf("%q with %v is the event %+v", format, v, e)
			}
		}
		for _, x := range logPatterns {
			format, v, want := x.example(name)
			if got := matchLine(x.level, format, v); got != want {
				t.Errorf("%q is %+v, want %+v", format, got, want)
			}
			silent(x.level, client+x.format, v...)
			silent(x.level, client+user)
			silent(x.level, "restore failed: "+user)
			silent(x.level, "%s", user)
			silent(x.level, store+"failed: %v", errors.New(user))
			if len(v) > 0 {
				silent(x.level, format)
			}
		}
		silent(atError, applyFailed, "BUS", name, fmt.Errorf("open %s: %w", name, syscall.EIO))

		for _, label := range []string{client, store} {
			want := label + "subject " + user
			plain := utf8.ValidString(want) && !strings.ContainsFunc(want, unicode.IsControl)
			for _, got := range []string{renderLine(label+"subject %s", []any{user}), renderLine(want, nil)} {
				if plain && got != want || strings.ContainsFunc(got, unicode.IsControl) {
					t.Errorf("%q is logged as %q", want, got)
				}
			}
		}
	})
}
