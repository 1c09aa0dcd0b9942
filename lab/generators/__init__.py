"""Programs that draw cases and judge the results. Each is named after its command in lab/bin."""
