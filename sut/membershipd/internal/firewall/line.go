package firewall

import "encoding/binary"

// This file parses and builds control lines of the NATS client protocol. The parser must read a line exactly as
// nats-server does, or reject it: otherwise the firewall would check one subject and the server would act on another.
// It runs for every message, so it does not allocate.

// verbs are the protocol operations that a client can send. A trailing space means that a space or tab must follow.
var verbs = [...]string{"PUB ", "HPUB ", "SUB ", "UNSUB ", "PING", "PONG", "CONNECT", "INFO", "+OK"}

// folded maps lower-case ASCII letters to upper case, a tab to a space, and every other byte to itself.
var folded = func() (table [256]byte) {
	for c := range table {
		table[c] = byte(c)
	}
	copy(table['a':], table['A':'Z'+1])
	table['\t'] = ' '
	return table
}()

// cutVerb splits a control line, without its line feed, into an element of verbs and the arguments. The verb is "" if
// the line starts with none of them.
func cutVerb(line []byte) (verb string, args []byte) {
	if n := len(line); n > 0 && line[n-1] == '\r' {
		line = line[:n-1]
	}
	for _, verb := range &verbs {
		i := 0
		for i < len(verb) && i < len(line) && folded[line[i]] == verb[i] {
			i++
		}
		if i < len(verb) {
			continue
		}
		for i < len(line) && folded[line[i]] == ' ' {
			i++
		}
		return verb, line[i:]
	}
	return "", nil
}

// controlLine builds a PUB line from one size, or an HPUB line from the header size and the total size. The reply may
// be empty.
func controlLine(subject, reply []byte, sizes ...[]byte) []byte {
	if len(sizes) == 2 {
		return joinControlLine("HPUB", subject, reply, sizes[0], sizes[1])
	}
	return joinControlLine("PUB", subject, reply, sizes[0])
}

// joinControlLine builds a control line from a verb and its arguments, skipping empty arguments.
func joinControlLine(verb string, args ...[]byte) []byte {
	line := make([]byte, 0, 128)
	line = append(line, verb...)
	for _, a := range args {
		if len(a) > 0 {
			line = append(append(line, ' '), a...)
		}
	}
	return append(line, "\r\n"...)
}

// splitArgs splits args at spaces and tabs, as nats-server's processPub does, and stores the parts in field. It returns
// their number, or 0 if there are too many or args contains a carriage return. The longest line, HPUB with a reply,
// has four arguments.
func splitArgs(args []byte, field *[4][]byte) (n int) {
	for i := 0; i < len(args); i++ {
		start := i
		// Skip eight bytes at a time while none of them can be a separator, and then find the exact end.
		for len(args)-i >= 8 && aboveSpace(binary.LittleEndian.Uint64(args[i:])) {
			i += 8
		}
		for i < len(args) && inArgument(args[i]) {
			i++
		}
		atCarriageReturn := i < len(args) && args[i] == '\r'
		tooMany := i > start && n == len(field)
		if atCarriageReturn || tooMany {
			return 0
		}
		if i > start {
			field[n], n = args[start:i], n+1
		}
	}
	return n
}

// inArgument reports whether b is part of an argument. The first comparison is a fast path for nearly all bytes.
func inArgument(b byte) bool { return b > ' ' || b != ' ' && b != '\t' && b != '\r' }

// aboveSpace reports whether all eight bytes of a word are greater than ' '. Subtracting ' '+1 from a smaller byte
// wraps around and sets its top bit. The &^ excludes bytes whose top bit was already set.
func aboveSpace(bytes uint64) bool {
	const each = 0x0101010101010101
	return (bytes-each*(' '+1))&^bytes&(each*0x80) == 0
}

// parseSize parses a decimal size as nats-server's parseSize does, which allows nine digits and no sign. It returns -1
// for invalid input.
func parseSize(digits []byte) (n int) {
	if len(digits) == 0 || len(digits) > maxDigits {
		return -1
	}
	for _, d := range digits {
		if d < '0' || d > '9' {
			return -1
		}
		n = 10*n + int(d-'0')
	}
	return n
}
