package config

import (
	"bytes"
	"errors"
	"io"
	"os"
	"sync"
	"sync/atomic"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/sirupsen/logrus"
)

// quiet suppresses the "variable is not set" warning that dotenv writes to the global logrus logger, because the
// variable's name may be part of a secret. All other log output is passed through.
type quiet struct {
	mu   sync.Mutex  // held while a file is read
	kept atomic.Bool // a variable was not set
	on   io.Writer
}

var library = &quiet{on: os.Stderr}

func init() { logrus.SetOutput(library) }

var notSet = []byte("variable is not set. Defaulting to a blank string.")

// Write implements io.Writer.
func (q *quiet) Write(line []byte) (int, error) {
	if bytes.Contains(line, notSet) {
		q.kept.Store(true)
		return len(line), nil
	}
	return q.on.Write(line)
}

// Limits on the references to other variables in an env file.
const (
	maxReferences = 100     // maximum variable references per line
	maxExpansion  = 4 << 20 // maximum total size of the expanded values, in bytes
)

var errEnvTooLarge = errors.New("the file is too large after variable expansion")

// parseQuietly parses an env file without logging. blank reports whether a value refers to a variable that is not set
// at that point.
func parseQuietly(content []byte, lookup dotenv.LookupFn, earlier map[string]string) (env map[string]string, blank bool, err error) {
	library.mu.Lock()
	defer library.mu.Unlock()
	library.kept.Store(false)
	for line := range bytes.Lines(content) {
		if bytes.Count(line, []byte("${")) > maxReferences { // the library's parsing time is quadratic in the number of references
			return nil, false, errEnvTooLarge
		}
	}
	env, expanded := map[string]string{}, 0
	// Limit the total expanded size, because values that refer to earlier values can double in size with each line.
	err = dotenv.ParseWithFormat(bytes.NewReader(content), "", env, func(name string) (string, bool) {
		value, ok := lookup(name)
		if _, assigned := env[name]; !ok && !assigned {
			value, ok = earlier[name]
		}
		if expanded += len(value) + len(env[name]); expanded > maxExpansion {
			return "", true
		}
		return value, ok
	}, dotenv.DotEnv)
	if expanded > maxExpansion {
		return nil, false, errEnvTooLarge
	}
	if err != nil {
		err = errors.Unwrap(err) // remove the wrapper, which only adds an empty file name
	}
	blank = library.kept.Load()
	return env, blank, err
}
