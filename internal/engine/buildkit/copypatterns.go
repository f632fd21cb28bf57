package buildkit

import (
	"encoding/json"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/moby/buildkit/solver/pb"
	"github.com/opencontainers/go-digest"
	"google.golang.org/protobuf/proto"

	"kontiki/errs"
)

// filterContext emulates COPY --exclude and --parents on engines before Docker 23, whose BuildKit silently ignores copy
// patterns. Each such copy gets its own filtered build context. Steps are identified by their digest, so every step
// that depends on a changed step is rewritten too.
func filterContext(def *pb.Definition, isDir func(name string) bool) error {
	ops, renamed := map[string]*pb.Op{}, map[string]string{}
	var steps [][]byte
	add := func(was string, op *pb.Op) (string, error) {
		text, err := proto.MarshalOptions{Deterministic: true}.Marshal(op)
		if err != nil {
			return "", err
		}
		id := digest.FromBytes(text).String()
		ops[id], steps = op, append(steps, text)
		if was != "" && was != id {
			renamed[was], def.Metadata[id] = id, def.Metadata[was]
			if def.Source != nil && def.Source.Locations[was] != nil {
				def.Source.Locations[id] = def.Source.Locations[was]
			}
		}
		return id, nil
	}
	for _, text := range def.Def { // steps come after their inputs
		op := &pb.Op{}
		if err := proto.Unmarshal(text, op); err != nil {
			return err
		}
		for _, in := range op.Inputs {
			if id := renamed[in.Digest]; id != "" {
				in.Digest = id
			}
		}
		for _, action := range op.GetFile().GetActions() {
			c := action.GetCopy()
			if c == nil || len(c.IncludePatterns)+len(c.ExcludePatterns) == 0 {
				continue
			}
			source := &pb.Op{}
			if n := int(action.SecondaryInput); n < len(op.Inputs) {
				source = ops[op.Inputs[n].Digest]
			}
			if !strings.HasPrefix(source.GetSource().GetIdentifier(), "local://") {
				return errs.New(errs.BuildFailed, "this Docker engine does not support COPY --exclude or --parents from another stage").
					WithHint("upgrade Docker on this node")
			}
			filtered, err := filteredSource(source, c, isDir)
			if err != nil {
				return err
			}
			id, err := add("", filtered)
			if err != nil {
				return err
			}
			def.Metadata[id] = def.Metadata[op.Inputs[action.SecondaryInput].Digest]
			addInput(op, action, id)
			c.IncludePatterns, c.ExcludePatterns = nil, nil
		}
		if _, err := add(digest.FromBytes(text).String(), op); err != nil {
			return err
		}
	}
	def.Def = steps
	return nil
}

// addInput adds the step with the given ID as an input of op, and makes it the source of the copy action from. Indexes
// past the last input refer to actions, so adding an input shifts those indexes by one.
func addInput(op *pb.Op, from *pb.FileAction, id string) {
	n := int64(len(op.Inputs))
	op.Inputs = append(op.Inputs, &pb.Input{Digest: id})
	for _, a := range op.GetFile().Actions {
		if a.Input >= n {
			a.Input++
		}
		if a.SecondaryInput >= n {
			a.SecondaryInput++
		}
	}
	from.SecondaryInput = n
}

// filteredSource returns the build context filtered by a copy's patterns, which are relative to the copied directory.
func filteredSource(source *pb.Op, c *pb.FileActionCopy, isDir func(name string) bool) (*pb.Op, error) {
	filtered := proto.CloneOf(source)
	attrs := maps.Clone(filtered.GetSource().Attrs)
	filtered.GetSource().Attrs = attrs
	from := strings.Trim(path.Clean("/"+c.Src), "/")
	if !isDir(from) && !strings.ContainsAny(from, "*?[") {
		from = strings.Trim(path.Dir("/"+from), "/")
	}
	below := func(patterns []string) []string {
		var out []string
		for _, p := range patterns {
			p, not := strings.CutPrefix(p, "!")
			p = path.Join(from, p)
			if not {
				p = "!" + p
			}
			out = append(out, p)
		}
		return out
	}
	for attr, more := range map[string][]string{pb.AttrIncludePatterns: below(c.IncludePatterns), pb.AttrExcludePatterns: below(c.ExcludePatterns)} {
		if len(more) == 0 {
			continue
		}
		var before []string
		if attrs[attr] != "" {
			if err := json.Unmarshal([]byte(attrs[attr]), &before); err != nil {
				return nil, err
			}
		}
		if attr == pb.AttrIncludePatterns {
			before = nil
			delete(attrs, pb.AttrFollowPaths)
		}
		text, err := json.Marshal(slices.Concat(before, more))
		if err != nil {
			return nil, err
		}
		attrs[attr] = string(text)
	}
	attrs[pb.AttrSharedKeyHint] += " for " + c.Src
	return filtered, nil
}
