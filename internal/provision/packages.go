package provision

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
)

// Package is a Debian package of Kontiki on this machine.
type Package struct{ Path, Version, Arch string }

// Packages are the packages to choose from.
type Packages []Package

var packageName = regexp.MustCompile(`^kontiki_([0-9][^_]*)_([a-z0-9]+)\.deb$`)

// FindPackages returns the packages among the paths, and in those that are directories.
func FindPackages(paths ...string) (found Packages) {
	for _, path := range paths {
		files := []string{path}
		if entries, err := os.ReadDir(path); err == nil {
			for _, e := range entries {
				files = append(files, filepath.Join(path, e.Name()))
			}
		}
		for _, file := range files {
			m := packageName.FindStringSubmatch(filepath.Base(file))
			if _, err := os.Stat(file); err == nil && m != nil && !slices.ContainsFunc(found, func(p Package) bool { return p.Version == m[1] && p.Arch == m[2] }) {
				found = append(found, Package{Path: file, Version: m[1], Arch: m[2]})
			}
		}
	}
	return found
}

// forHost returns the only package for a machine's architecture.
func (all Packages) forHost(h *Host) (Package, error) {
	fit := slices.DeleteFunc(slices.Clone(all), func(p Package) bool { return p.Arch != h.Arch })
	switch len(fit) {
	case 0:
		return Package{}, errs.New(errs.NotFound, "no package named kontiki_<version>_%s.deb was found for %s", h.Arch, h.Target).
			WithHint("specify its file or folder with --package; make package writes it to bin")
	case 1:
		return fit[0], nil
	}
	return Package{}, refusal("choose one with --package", "there are several packages for %s: %s and %s", h.Target, fit[0].Path, fit[1].Path)
}

// aptGet waits for other installations, which a new machine often runs at its first boot.
const aptGet = `[ -z "$(ls /var/lib/dpkg/updates)" ] || dpkg --configure -a </dev/null >&2 || true
apt_get() { apt-get -qq -y -o DPkg::Lock::Timeout=600 -o Dpkg::Use-Pty=0 -o Dpkg::Options::=--force-confold --no-install-recommends --no-remove "$@" </dev/null >&2; }
`

// install copies a package to the machine and installs it. On a running node, the package's scripts run kontiki upgrade.
func (h *Host) install(ctx context.Context, p Package) error {
	f, err := os.Open(p.Path)
	if err != nil {
		return fmt.Errorf("failed to read the package: %w", err)
	}
	defer f.Close()
	_, err = h.run(ctx, "install "+filepath.Base(p.Path), `dir=$(mktemp -d /var/tmp/kontiki.XXXXXX); trap 'rm -rf "$dir"' EXIT
cat >"$dir/kontiki.deb"; chmod -R a+rX "$dir"
`+aptGet+`apt_get install --reinstall "$dir/kontiki.deb"`, f)
	return err
}

// installDocker installs the distribution's Docker. Its client is a separate package since Debian 13. apt-get update does not wait for its lock.
func (h *Host) installDocker(ctx context.Context) error {
	_, err := h.run(ctx, "install Docker", aptGet+`tries=0
until apt_get update; do [ $((tries += 1)) -lt 20 ]; sleep 5; done
client=$(apt-cache search --names-only '^docker-cli$' | cut -d' ' -f1)
apt_get install docker.io $client apparmor ca-certificates`, nil)
	if err != nil {
		return err
	}
	return h.startDocker(ctx)
}

// startDocker leaves the engine's configuration alone.
func (h *Host) startDocker(ctx context.Context) error {
	_, err := h.run(ctx, "start Docker", `systemctl -q enable --now docker || { journalctl -n 5 -o cat -u docker >&2; exit 1; }
! command -v docker >/dev/null || timeout 60 docker -H unix:///var/run/docker.sock version`, nil)
	return err
}

// isNewer reports whether the package is newer than the installed one.
func (h *Host) isNewer(ctx context.Context, p Package) (bool, error) {
	out, err := h.run(ctx, "compare versions", `if dpkg --compare-versions `+quote("1:"+p.Version)+` gt "$(dpkg-query -W -f '${Version}' kontiki)"; then echo newer; fi`, nil)
	return strings.TrimSpace(out) == "newer", err
}
