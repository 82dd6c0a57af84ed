//! The HTTP routes of the shop, and its page for customers.

use axum::Router;
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::routing::get;
use casty_http::{Api, Auth, Routes};

use crate::Shop;
use crate::customer::{EraseAll, GetProfile, GetStatement, OrderSeat, Register, TopUp};
use crate::order::{Cancel, GetStatus, Order, Pay};
use crate::show::{CallOff, CountSeats, Create, GetMap};
use crate::theatre::GetOnSale;

/// The path, content type and text of each file of the page.
const FILES: [(&str, &str, &str); 6] = [
    ("/", "text/html; charset=utf-8", include_str!("../../page/index.html")),
    ("/icon.svg", "image/svg+xml", include_str!("../../page/icon.svg")),
    ("/nodes.js", "text/javascript; charset=utf-8", include_str!("../../page/nodes.js")),
    ("/page.css", "text/css; charset=utf-8", include_str!("../../page/page.css")),
    ("/page.js", "text/javascript; charset=utf-8", include_str!("../../page/page.js")),
    ("/shop.js", "text/javascript; charset=utf-8", include_str!("../../page/shop.js")),
];

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

/// Returns the calls that programs and the page can make.
pub(super) fn api(shop: &Shop, auth: Auth) -> Api {
    let customers = Routes::new(&shop.customers)
        .post::<Register>("register")
        .get::<GetStatement>("statement")
        .post::<TopUp>("top-up")
        .require_key()
        .post::<OrderSeat>("order-seat")
        .post::<EraseAll>("erase")
        .get::<GetProfile>("profile")
        .subscribe::<GetProfile>("profiles");
    let orders = Routes::new(&shop.orders)
        .post::<Pay>("pay")
        .flow::<Cancel>("cancel")
        .get::<GetStatus>("status")
        .subscribe::<GetStatus>("statuses")
        .find::<GetStatus>("of-customer", Order::BY_CUSTOMER)
        .find::<GetStatus>("with-status", Order::BY_STATUS);
    let shows = Routes::new(&shop.shows)
        .post::<Create>("create")
        .flow::<CallOff>("call-off")
        .get::<CountSeats>("seats")
        .subscribe::<CountSeats>("live")
        .subscribe::<GetMap>("maps");
    let theatres = Routes::new(&shop.theatres).subscribe::<GetOnSale>("on-sale");
    Api::new(auth).add(customers).add(orders).add(shows).add(theatres).info("Ticket shop", "1")
}

/// Returns the page with the calls that it makes. It has no login, so serve it only on this machine.
pub(super) fn site(shop: &Shop) -> Router {
    let mut router = Router::new().fallback_service(api(shop, Auth::none()));
    for (path, content_type, text) in FILES {
        let headers = [
            (CONTENT_TYPE, content_type),
            (CONTENT_SECURITY_POLICY, POLICY),
            (X_CONTENT_TYPE_OPTIONS, "nosniff"),
            (CACHE_CONTROL, "no-cache"),
        ];
        router = router.route(path, get((headers, text)));
    }
    router
}
