package source

import "time"

// The times that are taken for those of a file. Archives that have none, or that are made to be equal, have some of 1970 or the
// 1980s; the web is younger.
var (
	firstTime = time.Date(1990, 1, 1, 0, 0, 0, 0, time.UTC).Unix()
	lastTime  = time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC).Unix() // that HTTP can write
)

// seconds gives a file's time in Unix seconds, 0 for none.
func seconds(t time.Time) int64 {
	if s := t.Unix(); s >= firstTime && s <= lastTime {
		return s
	}
	return 0
}

// ModTime is when the file was changed last, the zero time where that is not known.
func (f File) ModTime() time.Time {
	if f.Time == 0 {
		return time.Time{}
	}
	return time.Unix(f.Time, 0)
}

// Undated gives the manifest without the files' times.
func (m Manifest) Undated() Manifest {
	return m.timed(func(File) int64 { return 0 })
}

// After gives the manifest, whose files have the times of the source, as that of a version made at a time in place of another
// version, whose manifest has no files when there is none. A file that has not changed keeps its time, though a fresh checkout or
// another commit has given it a new one: so a version in which nothing has changed has the same manifest. One that has changed is
// younger than what it replaces, whatever time it was saved with, for browsers and proxies go by that.
func (m Manifest) After(before Manifest, made time.Time) Manifest {
	was := make(map[string]File, len(before.Files))
	for _, f := range before.Files {
		was[f.Path] = f
	}
	now := seconds(made)
	return m.timed(func(f File) int64 {
		old := was[f.Path]
		switch {
		case old.SHA256 == f.SHA256 && old.Time != 0:
			return old.Time
		case f.Time <= old.Time || f.Time > now: // none, an older one, or one of a clock that is fast
			return max(now, old.Time+1) // clocks of nodes differ, and a second may have several versions
		}
		return f.Time
	})
}

func (m Manifest) timed(at func(File) int64) Manifest {
	files := make([]File, len(m.Files))
	for i, f := range m.Files {
		f.Time = at(f)
		files[i] = f
	}
	m.Files = files
	return m
}
