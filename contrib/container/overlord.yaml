# Keep this setting in a file that replaces this one.
log_format: text
