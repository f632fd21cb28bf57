package static

import "strings"

// coding is a content encoding of a response.
type coding int

// The encodings, best compression first.
const (
	brotli coding = iota
	zstandard
	gzipped
	codings
)

var (
	codingNames   = [codings]string{"br", "zstd", "gzip"}
	codingEndings = [codings]string{".br", ".zst", ".gz"} // extensions of precompressed files
)

// accepted holds a client's q-value for each encoding, in thousandths. It is 0 if the client rejects the encoding or
// prefers identity.
type accepted [codings]int

// accepts parses Accept-Encoding values, ignoring invalid members.
func accepts(values []string) accepted {
	const unsaid = -1
	all, plain, wanted := unsaid, unsaid, accepted{unsaid, unsaid, unsaid}
	for _, value := range values {
		for member := range strings.SplitSeq(value, ",") {
			name, weight := weighted(member)
			if weight < 0 {
				continue
			}
			switch {
			case name == "*":
				all = weight
			case strings.EqualFold(name, "identity"):
				plain = weight
			default:
				if c := codingOf(name); c < codings {
					wanted[c] = weight
				}
			}
		}
	}
	if plain == unsaid {
		plain = all
	}
	for c := range wanted {
		if wanted[c] == unsaid {
			wanted[c] = all
		}
		if wanted[c] < plain || wanted[c] == unsaid {
			wanted[c] = 0
		}
	}
	return wanted
}

func codingOf(name string) coding {
	for c, n := range codingNames {
		if strings.EqualFold(name, n) {
			return coding(c)
		}
	}
	if strings.EqualFold(name, "x-gzip") {
		return gzipped
	}
	return codings
}

// weighted returns the name and q-value of one list member. An invalid q-value is -1.
func weighted(member string) (name string, weight int) {
	name, parameters, _ := strings.Cut(member, ";")
	weight = 1000
	for parameters != "" {
		var parameter string
		parameter, parameters, _ = strings.Cut(parameters, ";")
		if key, value, _ := strings.Cut(parameter, "="); strings.EqualFold(strings.TrimSpace(key), "q") {
			weight = thousandths(strings.TrimSpace(value))
		}
	}
	return strings.TrimSpace(name), weight
}

// thousandths parses a number from 0 to 1 with up to three decimals. It returns -1 for anything else.
func thousandths(s string) int {
	whole, decimals, _ := strings.Cut(s, ".")
	if whole != "0" && whole != "1" || len(decimals) > 3 {
		return -1
	}
	n := int(whole[0] - '0')
	for i := range 3 {
		digit := byte('0')
		if i < len(decimals) {
			digit = decimals[i]
		}
		if digit < '0' || digit > '9' {
			return -1
		}
		n = n*10 + int(digit-'0')
	}
	if n > 1000 {
		return -1
	}
	return n
}
