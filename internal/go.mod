module margay.dev/internal

go 1.26.0
