package rest

import (
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"

	"kontiki/fsm"
)

// tokenActor is the prefix of a token's name when the token is recorded as an actor. The result cannot be mistaken for
// a user, because no user name contains a colon.
const tokenActor = "token:"

// Actor returns the name under which the caller is recorded in the audit log, deployments, variables and notifications.
//
// A user, or a token that belongs to a user, is recorded under the username. Any other token is recorded as
// "token:<name>". The prefix is omitted if a cluster administrator named the token and no user has a similar name.
func (c *Call) Actor() string {
	name := c.Rights.Name()
	if c.Rights.User == nil && (c.Token.Maker != "" || SimilarUser(c.State, name) != nil) {
		return tokenActor + name
	}
	return name
}

// SimilarUser returns a user whose name could be mistaken for name, or nil.
func SimilarUser(state *fsm.State, name string) *fsm.User {
	forms := SkeletonsOf(name)
	for u := range state.Users() {
		if forms.Match(SkeletonsOf(u.Name)) {
			return u
		}
	}
	return nil
}

// Skeletons holds two normalized forms of a name, for detecting look-alike names. Two are needed because an upper-case
// letter can be mistaken for its lower-case form or for another letter: "Ian" resembles both "ian" and "lan".
type Skeletons struct{ Folded, shaped string }

func (a Skeletons) Match(b Skeletons) bool { return a.Folded == b.Folded || a.shaped == b.shaped }

func SkeletonsOf(name string) Skeletons {
	name = strings.Map(func(r rune) rune {
		if r > unicode.MaxASCII && unicode.In(r, unicode.Cf, unicode.Variation_Selector, unicode.Other_Default_Ignorable_Code_Point) {
			return -1 // skip invisible characters
		}
		return r
	}, norm.NFKD.String(name))
	shape := func(s string) string { return strings.ReplaceAll(strings.ToLower(strings.Map(latin, s)), "rn", "m") }
	return Skeletons{Folded: shape(strings.ToLower(name)), shaped: shape(name)}
}

// homoglyphs maps digits, punctuation, and Cyrillic, Greek, Armenian and rare Latin letters to the ASCII character they resemble.
var homoglyphs = map[rune]string{
	'a': "аАαΑɑ", 'b': "ВΒЬ", 'c': "сСϲ", 'd': "ԁ", 'e': "еЕΕ", 'g': "ɡց", 'h': "һНΗհ", 'i': "іιıɩ", 'j': "јЈϳȷ", 'k': "кКκΚ", 'l': "1IІΙӏӀǀ",
	'm': "МΜ", 'n': "Νո", 'o': "0оОοΟօ", 'p': "рРρΡ", 'q': "ԛ", 's': "ѕЅ", 't': "ТΤ", 'u': "υս", 'v': "νѵ", 'w': "ԝ", 'x': "хХχΧ", 'y': "уУүγΥ",
	'z': "Ζ", '-': "‐‒–—−", ':': "꞉∶ː˸։׃",
}

var latinOf = func() map[rune]rune {
	out := map[rune]rune{}
	for ascii, others := range homoglyphs {
		for _, r := range others {
			out[r] = ascii
		}
	}
	return out
}()

func latin(r rune) rune {
	if ascii, ok := latinOf[r]; ok {
		return ascii
	}
	return r
}
