package auth

import (
	"bufio"
	"bytes"
	"compress/gzip"
	_ "embed" // for the list of common passwords
	"math"
	"slices"
	"strings"
	"sync"
	"unicode"
)

// commonList holds 47,023 leaked passwords, one per line, the most frequent first. It is the first column of data/passwords.txt in
// github.com/dropbox/zxcvbn at 67c4ece, which is derived from Mark Burnett's corpus. See LICENSE.
//
//go:embed common.txt.gz
var commonList []byte

// commonRanks maps each normalized common password to its rank, starting at 1. It is loaded on first use, not at start-up.
var commonRanks = sync.OnceValue(func() map[string]int {
	r, err := gzip.NewReader(bytes.NewReader(commonList))
	if err != nil {
		panic(err) // the list is part of the binary
	}
	ranks := map[string]int{}
	for lines, rank := bufio.NewScanner(r), 1; lines.Scan(); rank++ {
		if word := normalize(lines.Text()); ranks[word] == 0 {
			ranks[word] = rank
		}
	}
	return ranks
})

// Costs are in bits: the base-2 logarithm of a number of guesses.
const (
	minBits     = 30  // about a billion guesses
	charBits    = 3.3 // cost of a character outside any pattern; low, because people do not choose characters at random
	patternBits = 1   // added to each pattern, for variations such as letter case
	yearBits    = 7
	runBits     = 5   // cost of guessing the start and direction of a run
	maxExamined = 128 // characters; bounds the work for a long password
)

// obviousWords are the passwords that an attacker would try first on a Kontiki account.
var obviousWords = []string{"kontiki", "kon-tiki", "admin", "administrator", "cluster", "dashboard", "deploy", "changeme"}

// runs lists common typing sequences: the alphabet, digits, and the rows and columns of common keyboards.
var runs = []string{"abcdefghijklmnopqrstuvwxyz", "01234567890", "!@#$%^&*()_+", "qwertyuiop[]asdfghjkl;'zxcvbnm,./", "qwertzuiopasdfghjklyxcvbnm",
	"azertyuiopqsdfghjklmwxcvbn", "1qaz2wsx3edc4rfv5tgb6yhn7ujm8ik,9ol.0p;/", "1q2w3e4r5t6y7u8i9o0p", "йцукенгшщзхъфывапролджэячсмитьбю"}

var substitutions = strings.NewReplacer("@", "a", "4", "a", "3", "e", "1", "i", "!", "i", "l", "i", "0", "o", "$", "s", "5", "s", "7", "t")

// normalize folds letter case and common substitutions, so that P@ssw0rd equals password.
func normalize(s string) string { return substitutions.Replace(strings.ToLower(s)) }

// Guessable reports whether password consists mostly of common passwords, the user's or the product's name, years, keyboard or
// alphabet runs, and repetitions. Like zxcvbn, it finds the cheapest way to split the password into such patterns.
func Guessable(name, password string) bool {
	words := strings.FieldsFunc(name, func(r rune) bool { return !unicode.IsLetter(r) })
	words = append(append(words, name), obviousWords...)
	for i, w := range words {
		words[i] = normalize(w)
	}
	chars := []rune(strings.ToLower(password))
	chars = chars[:min(len(chars), maxExamined)]
	best := make([]float64, len(chars)+1) // best[i] is the cost of chars[:i]
	for end := 1; end <= len(chars); end++ {
		best[end] = best[end-1] + charBits
		for start := range end - 1 {
			best[end] = min(best[end], best[start]+patternBits+patternCost(chars, start, end, words))
		}
	}
	return best[len(chars)] < minBits
}

// patternCost returns the cost of guessing chars[start:end] as one pattern, or +Inf if it is none.
func patternCost(chars []rune, start, end int, words []string) float64 {
	cost, length := math.Inf(1), end-start
	reversed := slices.Clone(chars[start:end])
	slices.Reverse(reversed)
	part := string(chars[start:end])
	for _, text := range []string{part, string(reversed)} {
		word := normalize(text)
		if slices.Contains(words, word) {
			return 1
		}
		if length < 3 {
			return cost
		}
		if rank := commonRanks()[word]; rank > 0 {
			cost = min(cost, math.Log2(float64(rank)))
		}
		if slices.ContainsFunc(runs, func(run string) bool { return strings.Contains(run, text) }) {
			cost = min(cost, runBits+math.Log2(float64(length)))
		}
	}
	if length == 4 && part >= "1940" && part < "2040" && strings.Trim(part, "0123456789") == "" {
		cost = min(cost, yearBits)
	}
	// Check for a repetition of earlier text. The two may overlap, as in "abababab".
	if strings.Contains(string(chars[:end-1]), part) {
		cost = min(cost, math.Log2(float64(start*length)))
	}
	return cost
}
