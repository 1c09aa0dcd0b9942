module gotemplate

go 1.27
