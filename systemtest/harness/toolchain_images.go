package harness

import (
	"archive/tar"
	"errors"
	"io"
	"regexp"
	"testing"
)

// toolchainOmissions matches the files of the toolchains' root file system that each image does not need.
var toolchainOmissions = map[string]*regexp.Regexp{
	"java": regexp.MustCompile(`^\./(dev/.|usr/(include/|lib/(rustlib|gcc|llvm)|lib/[\w-]+/lib(LLVM|rustc|std-|\w+\.a$)|lib/jvm/[^/]+/jmods/))`),
	"rust": regexp.MustCompile(`^\./(dev/.|usr/(include/|lib/jvm/|share/(java|maven|gradle|groovy)))`),
}

// offlineMaven replaces Maven Central with Debian's repository, which has its own versions of the plugins.
const offlineMaven = "#!/bin/sh\nexec /usr/bin/mvn --offline -Dmaven.repo.local=/usr/share/maven-repo \"$@\"\n"

// ImportToolchain creates an image with Debian's toolchain for "java" or "rust" under each of the names.
func ImportToolchain(t *testing.T, engine, language string, names ...string) {
	t.Helper()
	importImage(t, engine, "KONTIKI_TOOLCHAINS", names, func(out *tar.Writer, in *tar.Reader) error {
		for {
			h, err := in.Next()
			if errors.Is(err, io.EOF) {
				break
			}
			if err == nil && !toolchainOmissions[language].MatchString(h.Name) {
				if err = out.WriteHeader(h); err == nil {
					_, err = io.Copy(out, in)
				}
			}
			if err != nil {
				return err
			}
		}
		if err := out.WriteHeader(&tar.Header{Name: "usr/local/bin/mvn", Mode: 0o755, Size: int64(len(offlineMaven))}); err != nil {
			return err
		}
		_, err := io.WriteString(out, offlineMaven)
		return errors.Join(err, out.Close())
	})
}
