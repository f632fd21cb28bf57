<?php
// WP_HTTP_BLOCK_EXTERNAL still allows requests to the site's own host, and email.
add_filter('block_local_requests', '__return_true');
add_filter('pre_wp_mail', '__return_false');
