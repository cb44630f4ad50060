package main

import (
	"fmt"
	"os"
	"strings"
)

// An exception is a place where an example of the last release no longer works as it was published.
type exception struct {
	page          string // The path in the release's tree.
	before, after string // The text of the example, and what a user has to write now.
	step          string // The words of the changelog that tell the user so.
}

// exceptions lists every break of the last release's manual. A new release begins with an empty list.
func exceptions() []exception {
	const prefixStep = "Write `app/tmp-*` for `app/tmp-`."
	return []exception{
		{page: "services/docs/python.md", before: `"default/chat-"`, after: `"default/chat-*"`, step: prefixStep},
		{page: "services/docs/typescript.md", before: `"default/chat-"`, after: `"default/chat-*"`, step: prefixStep},
	}
}

// followChangelog changes the pages as the exceptions say. It fails if an exception changes nothing, or
// if the changelog does not have its step.
func followChangelog(pages map[string]string, all []exception) error {
	changelog, err := os.ReadFile("services/docs/changelog.md")
	if err != nil {
		return err
	}
	for _, e := range all {
		if !strings.Contains(string(changelog), e.step) {
			return fmt.Errorf("the changelog lacks the step %q, which an example of %s needs", e.step, e.page)
		}
		if !strings.Contains(pages[e.page], e.before) {
			return fmt.Errorf("the release's %s lacks %q: remove that exception", e.page, e.before)
		}
		pages[e.page] = strings.ReplaceAll(pages[e.page], e.before, e.after)
	}
	return nil
}
