module margay.dev/tools

go 1.26.4

require (
	golang.org/x/exp v0.0.0-20260811152304-ee035b5b010f
	golang.org/x/tools v0.52.0
)

require (
	github.com/google/go-cmp v0.7.0 // indirect
	golang.org/x/mod v0.42.0 // indirect
	golang.org/x/sync v0.24.0 // indirect
)

tool margay.dev/tools/testlog
