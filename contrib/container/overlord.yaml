# Keep these settings in a file that replaces this one. For a new fleet, dominion setup also writes one_fleet: true.
# The image leaves that out, because an upgrade of the image would widen the orders of an existing fleet.
strict_orders: true
log_format: text
