package haproxy

import (
	"fmt"
	"slices"
)

// File is a configuration file.
type File struct {
	Path    string
	Content []byte
}

// Others are the files that HAProxy reads before and after the one with the managed block. kubectl-ha never changes
// them.
type Others struct{ Before, After []File }

// userSections are the sections of all files, except for those in the managed block.
type userSections struct {
	before, own, after []*section // own is the file with the managed block
}

func readUserSections(cfg []byte, others Others) (userSections, error) {
	block, found, err := FindBlock(cfg)
	if err != nil {
		return userSections{}, err
	}
	var u userSections
	var p sectionParser
	for _, file := range others.Before {
		u.before = append(u.before, p.parse(file)...)
	}
	for _, s := range p.parse(File{Content: cfg}) {
		if !found || s.start() < block.Start || s.start() >= block.End {
			u.own = append(u.own, s)
		}
	}
	for _, file := range others.After {
		u.after = append(u.after, p.parse(file)...)
	}
	return u, nil
}

func (u userSections) all() []*section { return slices.Concat(u.before, u.own, u.after) }

// above returns the sections that HAProxy reads before an offset in the file with the managed block.
func (u userSections) above(offset int) []*section {
	own := u.own
	if i := slices.IndexFunc(own, func(s *section) bool { return s.start() >= offset }); i >= 0 {
		own = own[:i]
	}
	return slices.Concat(u.before, own)
}

// place returns the offset at which to insert a new block: the given one or, if defaults there would break the block,
// one above them. The block can't have defaults of its own, because those would also apply to the sections below it.
func place(cfg []byte, offset int) int {
	sections := parseSections(cfg)
	wanted := offset
	for i, s := range slices.Backward(sections) {
		if s.keyword != "defaults" || s.start() >= offset {
			continue
		}
		if !s.referenced && len(harmful(s)) == 0 {
			break
		}
		if s.conditional || i > 0 && sections[i-1].conditional {
			return wanted
		}
		if offset = s.start(); i > 0 {
			offset = sections[i-1].end() // above the comments that belong to the defaults
		}
	}
	return offset
}

// position describes a line in a message.
func position(file string, line int) string {
	if file == "" {
		return fmt.Sprintf("line %d", line)
	}
	return fmt.Sprintf("%s: line %d", file, line)
}
