package rest

import (
	"encoding/json"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"unicode/utf8"

	"kontiki/errs"
)

func TestLossyJSONIsRejected(t *testing.T) {
	for doc, field := range map[string]string{
		`{"metadata":{"a":"1","a":"2"}}`:                  "metadata.a",
		`{"metadata":{"a":"1","\u0061":"2"}}`:             "metadata.a",
		`{"spec":{"env":{"A":"1","B":"2","A":"1"}}}`:      "spec.env.A",
		`{"a":[{"b":1},{"c":[{"d":null,"d":{}}]}]}`:       "a[1].c[0].d",
		`[[],{"0":{"a/b~":1,"a/b~":2}}]`:                  "[1].0.a/b~",
		`{"":{"":1,"":2},"b":1}`:                          "",
		`{"a":{"x":1},"b":{"x":1,"X":2},"a":0}`:           "a",
		`{"a":{"x":1},"b":{"x":1,"X":2},"c":["x","x",1]}`: "-",
	} {
		_, err := singleDocument([]byte(doc))
		if field == "-" {
			if err != nil {
				t.Errorf("%s: %v", doc, err)
			}
			continue
		}
		if e := errs.From(err); e.Code != errs.InvalidJSON || e.Field != field || !strings.Contains(e.Error(), "duplicate field "+field) {
			t.Errorf("%s: %v (%s)", doc, err, e.Field)
		}
	}
	for doc, at := range map[string]int{
		`{"a":"\ud800"}`: 6, `{"a":"x\uDFFFy"}`: 7, `{"\ud83d":1}`: 2, `["\ud83d\ud83d\ude00"]`: 2, `["\ud83d\\ude00"]`: 2, `["\ude00\ud83d"]`: 2,
		`["\ud83d\ude00 \\ud800 \u0041\n\"\uFFFD"]`: -1, `["\\\\\ud800"]`: 6, `[]`: -1,
	} {
		_, err := singleDocument([]byte(doc))
		if (errs.CodeOf(err) == errs.InvalidJSON) != (at >= 0) ||
			at >= 0 && !strings.Contains(err.Error(), fmt.Sprintf("surrogate (%s) at offset %d ", doc[at:at+6], at)) {
			t.Errorf("%s: %v, want offset %d", doc, err, at)
		}
	}
}

// Anyone can send a document, so the memory needed to check one must be linear in its length, whatever its content.
func TestCheckingADocumentTakesLittleMemory(t *testing.T) {
	deep := func(levels int, open, end string) string {
		return strings.Repeat(open, levels) + "0" + strings.Repeat(end, levels)
	}
	key := strings.Repeat("k", 95)
	for name, doc := range map[string]string{
		"deep objects":              deep(2000, `{"`+key+`":`, "}"),
		"a long key over an array":  `{"` + strings.Repeat(key, 500) + `":[` + strings.Repeat("0,", 2000) + `0]}`,
		"a long key over an object": `{"` + strings.Repeat(key, 500) + `":{` + strings.Repeat(`"a":{`, 2000) + strings.Repeat("}", 2002),
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := singleDocument([]byte(doc))
		runtime.ReadMemStats(&after)
		if took := after.TotalAlloc - before.TotalAlloc; err != nil || took > 4<<20 {
			t.Errorf("%s: %d bytes for %d, %v", name, took, len(doc), err)
		}
	}
	for levels, good := range map[int]bool{10_000: true, 10_001: false} { // the depth limit of encoding/json
		if _, err := singleDocument([]byte(deep(levels, "[", "]"))); (err == nil) != good {
			t.Errorf("%d levels: %v", levels, err)
		}
	}
}

// An accepted document round-trips: re-encoding it gives the same keys, with no replaced characters.
func FuzzSingleDocument(f *testing.F) {
	for _, doc := range []string{`{"a":{"b":[1,"x",null]},"c":true}`, `{"a":1,"a":2}`, `["\ud83d\ude00","\ud800"]`, `"\\ud800"`, "\"\xff\"", `[{"\u0061":"","a":""}]`} {
		f.Add([]byte(doc))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		doc, err := singleDocument(raw)
		if err != nil {
			if errs.CodeOf(err) != errs.InvalidJSON || !utf8.ValidString(err.Error()) {
				t.Errorf("%q: %v", raw, err)
			}
			return
		}
		var content any
		if err := json.Unmarshal(doc, &content); err != nil {
			t.Fatalf("%q passed: %v", raw, err)
		}
		written := strings.Count(string(raw), "\ufffd") + strings.Count(strings.ToLower(string(raw)), `\ufffd`)
		again, err := json.Marshal(content)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Count(string(again), "\ufffd"); got > written {
			t.Errorf("%q: %d characters were replaced", raw, got-written)
		}
		if a, b := strings.Count(string(raw), ":"), strings.Count(string(again), ":"); b < a && !strings.Contains(string(raw), `\u003`) {
			t.Errorf("%q became %q", raw, again)
		}
	})
}
