package firewall

import "encoding/binary"

// verbs are those of clients, with a space where a blank must follow.
var verbs = [...]string{"PUB ", "HPUB ", "SUB ", "UNSUB ", "PING", "PONG", "CONNECT", "INFO", "+OK"}

// folded turns letters into upper case, and a tab into a space.
var folded = func() (table [256]byte) {
	for c := range table {
		table[c] = byte(c)
	}
	copy(table['a':], table['A':'Z'+1])
	table['\t'] = ' '
	return table
}()

// cutVerb takes a line without its line feed. It returns one of verbs, or "".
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

// controlLine is that of a message with a reply, which may be empty.
func controlLine(subject, reply []byte, sizes ...[]byte) []byte {
	if len(sizes) == 2 {
		return join("HPUB", subject, reply, sizes[0], sizes[1])
	}
	return join("PUB", subject, reply, sizes[0])
}

// join writes a control line of arguments, of which some may be empty.
func join(verb string, args ...[]byte) []byte {
	line := make([]byte, 0, 128)
	line = append(line, verb...)
	for _, a := range args {
		if len(a) > 0 {
			line = append(append(line, ' '), a...)
		}
	}
	return append(line, "\r\n"...)
}

// split cuts arguments at spaces and tabs, as nats-server does. It returns how many there are, or 0
// if they are malformed.
func split(args []byte, field *[4][]byte) (n int) {
	for i := 0; i < len(args); i++ {
		start := i
		for len(args)-i >= 8 && aboveSpace(binary.LittleEndian.Uint64(args[i:])) {
			i += 8
		}
		for i < len(args) && inArgument(args[i]) {
			i++
		}
		if i < len(args) && args[i] == '\r' || i > start && n == len(field) {
			return 0
		}
		if i > start {
			field[n], n = args[start:i], n+1
		}
	}
	return n
}

// inArgument reports whether a byte continues an argument. The first comparison settles nearly all.
func inArgument(b byte) bool { return b > ' ' || b != ' ' && b != '\t' && b != '\r' }

// aboveSpace reports whether all eight bytes are: only a lower one gains its top bit by the subtraction.
func aboveSpace(bytes uint64) bool {
	const each = 0x0101010101010101
	return (bytes-each*(' '+1))&^bytes&(each*0x80) == 0
}

// number reads a size as nats-server does; -1 is for what is none.
func number(digits []byte) (n int) {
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
