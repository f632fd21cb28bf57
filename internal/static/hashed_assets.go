package static

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// Bundlers put a content hash in file names, such as app.3f9a1c2b.js or index-BxYz12Qk.css, so clients can cache those
// files without revalidating. A false match would leave stale content cached, so a doubtful name counts as not hashed.

// Whether a script is hashed is decided from file names alone. Other assets count as hashed only in a folder that has
// hashed scripts.
var (
	scripts = []string{".js", ".mjs", ".css"}
	assets  = []string{".wasm", ".woff", ".woff2", ".ttf", ".otf", ".eot", ".png", ".jpg", ".jpeg", ".gif", ".svg", ".webp", ".avif", ".ico", ".mp4", ".webm"}
)

// hexLengths are the lengths of full hashes and of those truncated by bundlers.
var hexLengths = []int{8, 10, 12, 16, 20, 32, 40, 64}

var uuid = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$`)

// shortHash is the length of the alphanumeric hashes that Vite, Rollup, esbuild and SvelteKit write.
const shortHash = 8

// builds maps each folder of a release that contains scripts to statistics about their names.
type builds map[string]*build

// build counts the scripts of one folder.
type build struct {
	scripts, short int
	sure           bool // at least one name certainly contains a hash
}

// buildsOf counts, for each folder, the scripts and how many of their names may contain a hash.
func buildsOf(names map[string]fileMeta) builds {
	found := builds{}
	for name := range names {
		stem, ending := split(name)
		if !slices.Contains(scripts, ending) {
			continue
		}
		dir := path.Dir(name)
		b := found[dir]
		if b == nil {
			b = &build{}
			found[dir] = b
		}
		b.scripts++
		if short(stem) != "" {
			b.short++
		}
		b.sure = b.sure || hexHash(stem) || clearlyRandom(short(stem))
	}
	return found
}

// hashed reports whether the file's name has a hash of its content.
func (b builds) hashed(name string) bool {
	stem, ending := split(name)
	isScript := slices.Contains(scripts, ending)
	if !isScript && !slices.Contains(assets, ending) {
		return false
	}
	folder := b[path.Dir(name)]
	if folder == nil || !folder.sure {
		return false
	}
	if hexHash(stem) || clearlyRandom(short(stem)) {
		return true
	}
	// Many hashes, such as DiwrgTda, look like words. Accept such a name if most scripts in the folder end in something
	// that could be a hash.
	return isScript && folder.short > 1 && folder.short*2 > folder.scripts && short(stem) != ""
}

// split returns a file's stem and extension, without the folder and suffixes such as .min.
func split(name string) (stem, ending string) {
	stem = path.Base(name)
	ending = path.Ext(stem)
	stem = strings.TrimSuffix(stem, ending)
	for _, usual := range []string{".min", ".chunk", ".bundle", ".module"} {
		stem = strings.TrimSuffix(stem, usual)
	}
	return stem, strings.ToLower(ending)
}

// hexHash reports whether the stem ends in hexadecimal digits that are neither a word, a date nor an ID.
func hexHash(stem string) bool {
	at := strings.LastIndexAny(stem, ".-")
	if at < 1 || !slices.Contains(hexLengths, len(stem)-at-1) || uuid.MatchString(stem) {
		return false
	}
	hash := stem[at+1:]
	if strings.Trim(hash, "0123456789abcdef") != "" {
		return false
	}
	return len(splitWords(hash)) > 3 && distinctChars(hash) > 4 // excludes colors such as ff00aa11, which have few distinct characters
}

// short returns the last eight characters of a stem if they could be a hash, and otherwise "". Lower-case words and
// numbers do not qualify.
func short(stem string) string {
	at := len(stem) - shortHash - 1
	if at < 1 || stem[at] != '.' && stem[at] != '-' {
		return ""
	}
	hash := stem[at+1:]
	parts := splitWords(hash)
	for _, part := range parts {
		if kind(part[0]) == other && strings.Trim(part, "-_") != "" {
			return ""
		}
	}
	if len(parts) == 1 && hash != strings.ToUpper(hash) || strings.Trim(hash, "0123456789") == "" || strings.Trim(hash, "abcdefghijklmnopqrstuvwxyz-_") == "" {
		return ""
	}
	return hash
}

// clearlyRandom reports whether hash is an unpronounceable mix of letters and digits that no person would write.
func clearlyRandom(hash string) bool {
	parts, digits := splitWords(hash), false
	for _, part := range parts {
		digits = digits || kind(part[0]) == digit
		if len(part) > 1 && strings.ContainsAny(part, "aeiouAEIOU") {
			return false
		}
	}
	return digits && len(parts) > 3 && distinctChars(hash) >= shortHash-1
}

// distinctChars counts the different characters.
func distinctChars(s string) int {
	seen := map[rune]bool{}
	for _, c := range s {
		seen[c] = true
	}
	return len(seen)
}

const (
	other = iota
	lower
	upper
	digit
)

func kind(c byte) int {
	switch {
	case c >= 'a' && c <= 'z':
		return lower
	case c >= 'A' && c <= 'Z':
		return upper
	case c >= '0' && c <= '9':
		return digit
	}
	return other
}

// splitWords splits s at word and number boundaries: Mp4ToGif has four parts.
func splitWords(s string) (parts []string) {
	for s != "" {
		end, of := 1, kind(s[0])
		if of == upper && len(s) > 1 && kind(s[1]) == lower {
			of = lower
		}
		for end < len(s) && kind(s[end]) == of {
			end++
		}
		parts, s = append(parts, s[:end]), s[end:]
	}
	return parts
}
