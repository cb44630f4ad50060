package front

import (
	"bytes"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
)

// listed matches one object in the answer to a listing.
var listed = regexp.MustCompile(`(?s)<Contents>.*?<Key>(.*?)</Key>.*?</Contents>`)

// omit removes the objects that [Trouble.Omit] names from the answer to a listing.
func (f *Front) omit(r *http.Response) error {
	f.mu.Lock()
	text := f.trouble.Omit
	f.mu.Unlock()
	if text == "" || !r.Request.URL.Query().Has("list-type") {
		return nil
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return err
	}
	body = listed.ReplaceAllFunc(body, func(object []byte) []byte {
		if strings.Contains(string(listed.FindSubmatch(object)[1]), text) {
			return nil
		}
		return object
	})
	r.ContentLength = int64(len(body))
	r.Header.Set("Content-Length", strconv.Itoa(len(body)))
	old := r.Body
	r.Body = io.NopCloser(bytes.NewReader(body))
	return old.Close()
}
