//go:build browser

package syncer

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// measure loads the page in frames of two widths, and prints what it finds there.
const measure = `<!DOCTYPE html><title>measure</title><body><script>
for (const width of [360, 1280]) {
	const frame = document.createElement("iframe")
	frame.width = width
	frame.height = 600
	frame.src = "/"
	frame.onload = () => {
		const page = frame.contentDocument
		const result = document.createElement("pre")
		const colors = [...page.querySelectorAll("td.up, td.down, td.drain")].map(cell => getComputedStyle(cell).color)
		result.textContent = [width, page.documentElement.scrollWidth <= page.documentElement.clientWidth, page.querySelectorAll("tr").length, page.querySelectorAll("script, b").length,
			new Set(colors).size].join(" ")
		document.body.append(result)
	}
	document.body.append(frame)
}
</script>`

// TestPageInABrowser opens the page in headless Chromium. It must fit on a phone and a desktop and use its styles. It
// must not interpret messages as HTML or load anything from other servers.
func TestPageInABrowser(t *testing.T) {
	var mu sync.Mutex
	var requested []string
	pages := http.NewServeMux()
	pages.Handle("GET /{$}", leadingPage())
	pages.HandleFunc("GET /measure", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, measure) })
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		requested = append(requested, r.URL.Path)
		mu.Unlock()
		pages.ServeHTTP(w, r)
	}))
	defer server.Close()

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	chromium := exec.CommandContext(ctx, "chromium", "--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage",
		"--user-data-dir="+t.TempDir(), "--virtual-time-budget=3000", "--dump-dom", server.URL+"/measure")
	dom, err := chromium.Output()
	if err != nil {
		t.Fatal(err)
	}
	var found []string
	for _, result := range regexp.MustCompile(`<pre>(.*?)</pre>`).FindAllStringSubmatch(string(dom), -1) {
		found = append(found, result[1])
	}
	slices.Sort(found)
	if want := []string{"1280 true 13 0 3", "360 true 13 0 3"}; !slices.Equal(found, want) {
		t.Errorf("width, whether it fits, rows, injected elements, colors: got %q, want %q", found, want)
	}
	mu.Lock()
	defer mu.Unlock()
	for _, path := range requested {
		if !slices.Contains([]string{"/", "/measure", "/favicon.ico"}, path) {
			t.Errorf("the browser requested %s", path)
		}
	}
	if !strings.Contains(strings.Join(requested, " "), "/ /") {
		t.Errorf("the browser only requested %q", requested)
	}
}
