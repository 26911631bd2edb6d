# The store of the guard on quality. All of it is model-written, and everyone in it is invented.

# General memories, by the day on which they were stored.
notes:
  2024-09-02:
    - Deploys to production run on Tuesday mornings, after the smoke tests have passed
    - The staging database is reset every night at two o'clock
    - Expense reports need a receipt for anything above 25 euros
    - Visitors have to sign in at the reception desk and wear a badge
    - The fire drill assembly point is the car park behind the bakery
    - New employees get a laptop and a security key on their first day
    - Customer refunds are approved by the finance team within five working days
    - The espresso machine must be descaled once a month
    - Backups are encrypted and kept for ninety days in the Frankfurt region
    - Pull requests need two approvals before they can be merged
    - The office dog is afraid of the vacuum cleaner
    - Parental leave lasts sixteen weeks at full salary
    - Bicycles can be locked in the cellar, next to the showers
    - The physician visits the office every October to give influenza vaccinations
    - Passwords are rotated through the vault and never sent by chat
    - Our largest customer is a ferry operator in the Baltic
    - The warehouse forklift may only be driven by people with a licence
    - Marketing newsletters go out on the first Thursday of the month
    - The weekly planning meeting is on Monday at ten
    - Oksana works at Brightwater Logistics
    - The monthly rent for the workshop is 1400 euros
    - Tobias lives in Rotterdam
    - The mobile app supports Android 10 and later
    - Priya drives a Skoda
  2024-10-14:
    - Ticket KT-4821 is about duplicate invoices after a retry
    - Ticket KT-4812 is about missing umlauts in exported spreadsheets
    - Ticket KT-8421 is about a crash when the cart is empty
    - Error E1107 means that the card reader has lost its pairing
    - Error E1170 means that the paper roll is empty
    - The function parse_manifest_v2 rejects files without a checksum
    - The function parse_manifest accepts any file and only logs a warning
    - Host db-replica-03 has the address 10.4.7.23
    - Host db-replica-08 has the address 10.4.7.32
    - Release 3.14.2 fixed the leak in the thumbnail service
    - Release 3.12.4 added dark mode to the dashboard
    - Set MAX_UPLOAD_MB to allow larger attachments
    - Order 7730419 was shipped to a lighthouse in Brittany
    - Order 7730914 was cancelled by the buyer
    - Yusuf reports to Marguerite Okonkwo
    - Marguerite Okonkwo lives in Ljubljana
    - Helga lives in Tromsø
    - Yusuf has a standing desk by the window
    - The Kestrel project is led by Anselm Vuorinen
    - Anselm Vuorinen plays the cello
    - Dagny plays the trumpet in a brass band
    - The cleaning contract is with Sparkwell
    - Sparkwell sends its bills every quarter
    - The caterer sends its bills every week
  2024-11-20:
    - 公司的年会定在十二月十五日，地点是杭州
    - 服务器的密码每三个月更换一次
    - 李明对花生过敏，不能吃宫保鸡丁
    - 会议室的投影仪坏了，已经报修
    - 来週の出張は新幹線で大阪へ行きます
    - 田中さんは猫を二匹飼っています
    - 経費の精算は毎月二十五日までです
    - 김민수는 매주 토요일에 등산을 갑니다
    - 사무실 주차장은 지하 2층에 있습니다
    - Ключи от склада лежат в верхнем ящике стола
    - Ирина уходит в отпуск в начале августа
    - Договор с поставщиком продлён на два года
    - Το συνέδριο θα γίνει στη Θεσσαλονίκη τον Μάιο
    - Ο εκτυπωτής του δεύτερου ορόφου χρειάζεται μελάνι
    - موعد تسليم المشروع يوم الخميس القادم
    - مكتب الشركة الجديد يقع في وسط عمّان
    - राहुल को आम और जलेबी बहुत पसंद हैं
    - दफ़्तर की कैंटीन दोपहर एक बजे खुलती है
    - ร้านกาแฟหน้าสำนักงานเปิดเจ็ดโมงเช้า
    - รถไฟไปเชียงใหม่ออกตอนหกโมงเย็น
    - Frau Müller betreut die Rechnungen für Österreich
    - Die Heizung im Lager wird im Herbst gewartet
    - La réunion avec le fournisseur se tient à Besançon
    - El almacén de Málaga cierra los sábados
  2025-01-13:
    - The payment service had an outage because a certificate expired
    - We interviewed a designer from Lisbon for the open position
  2025-03-11:
    - The payment service had an outage because the disk was full
    - We interviewed an accountant from Cork for the open position
    - The weekly planning meeting is on Wednesday at ten
    - Oksana now works at Fennel Robotics
    - The monthly rent for the workshop is 1550 euros
  2025-04-22:
    - Tobias has moved to Antwerp
    - The mobile app supports Android 12 and later
    - Priya sold the Skoda and now drives a Volvo
    - The auditors asked about inventory, and their visit is planned for 12 May 2025
    - The auditors asked about inventory on their visit
  2025-05-20:
    - The payment service had an outage because a router failed
    - We interviewed a welder from Gdansk for the open position
  2025-06-10:
    - The delivery van got a new battery at the garage
  2025-06-29:
    - The delivery van got a flat tyre on the ring road

# Conversations: the user who owns it, its day, and its turns as `speaker: text`.
chats:
  - user: nadia
    day: 2025-02-03
    turns:
      - user: hi, I just adopted a dog from the shelter and I have no idea what I'm doing
      - assistant: Congratulations! What is your dog called?
      - user: Biscuit. The kids picked it
      - assistant: A sweet name. How old is he?
      - user: about four, they think
      - assistant: At that age two walks a day and a fixed feeding time will settle him quickly.
      - user: ok. he keeps chewing the sofa though
      - assistant: Give him a rubber toy filled with frozen yoghurt whenever you leave the room.
      - user: thanks!
  - user: nadia
    day: 2025-02-17
    turns:
      - user: Can you plan dinners for the week? Nothing fancy
      - assistant: Gladly. Is there anything that you cannot eat?
      - user: Sesame, it gives me hives.
      - assistant: Noted. I suggest lentil soup, baked potatoes, a mushroom risotto and fish cakes.
      - user: my son Idris hates mushrooms, swap that one
      - assistant: Then make it a tomato and spinach lasagne, which also freezes well.
      - user: perfect. and please always give me quantities in grams, I don't own measuring cups
      - assistant: Of course, grams from now on.
  - user: nadia
    day: 2025-03-08
    turns:
      - user: I live at 14 Alder Row in Leicester. Which council handles my bin collection?
      - assistant: That would be the city council. Collections are listed on its website by street.
      - user: I work as a radiographer, mostly night shifts, so I always miss the lorry
      - assistant: You could put the bins out before you leave in the evening.
      - user: true. also my car is due for its inspection, it's a 2016 Honda Jazz
      - assistant: Book it up to a month early, and check the tyres and lights beforehand.
  - user: nadia
    day: 2025-04-19
    turns:
      - user: We're thinking about a holiday in summer. Somewhere with a beach, not too hot
      - assistant: Brittany, Galicia and the Danish coast are all mild. What is your budget?
      - user: 2400 at most, for the three of us
      - assistant: Galicia fits that well. I recommend the guesthouse Casa do Faro near Muros.
      - user: I get terribly seasick so no ferries please
      - assistant: Then fly to Santiago and rent a small car there.
      - user: great, I'll ask my sister Samira to look after the house
  - user: nadia
    day: 2025-06-02
    turns:
      - user: Big news, we moved last weekend! The new address is 3 Quarry Lane in Derby. Boxes everywhere
      - assistant: Congratulations. Shall I list who needs to know about the move?
      - user: yes please
      - assistant: Your bank, your employer, the school, the vet, the insurer and the electoral register.
      - user: I also started running again, I signed up for a half marathon in October
      - assistant: Build up slowly, with one long run a week.
      - user: my left knee has been sore since the move though
      - assistant: Rest it for a few days, and see a physiotherapist if it stays sore.
  - user: teo
    day: 2025-01-20
    turns:
      - user: I'm writing a backend in Go and the tests take forever
      - assistant: Which database do the tests use?
      - user: MariaDB, in a container
      - assistant: Start the container once and wrap each test in a transaction that is rolled back.
      - user: nice. keep your answers short by the way, I read them on my phone
      - assistant: Will do.
      - user: the build fails with QX-2209 every now and then
      - assistant: That one comes from a stale module cache. Clear it and build again.
  - user: teo
    day: 2025-02-25
    turns:
      - user: the build fails again, this time the log shows an error code from the linker
      - assistant: Which error code does the build log show when it fails?
      - user: QX-2290
      - assistant: The linker ran out of memory. Give the runner more of it.
      - user: I bank with Norvik, can their API export statements?
      - assistant: Yes, as CSV or as JSON, for the last two years.
      - user: I don't drink alcohol, what could I bring to a colleague's party?
      - assistant: A good ginger beer or a sparkling tea.
  - user: teo
    day: 2025-04-06
    turns:
      - user: My daughter Livia turns seven on 9 August and she is mad about volcanoes
      - assistant: How about a kit with which she can build one and make it erupt?
      - user: ha, good. I'm colour blind, so avoid red and green in any chart you make for me
      - assistant: I will use blue and orange.
      - user: 我最喜欢的菜是麻婆豆腐
      - assistant: 好的，我记住了。
      - user: Моя бабушка живёт в Казани
      - assistant: Понятно, спасибо.
  - user: teo
    day: 2025-05-28
    turns:
      - user: I have switched my bank to Halden Savings, the fees at the old one were silly
      - assistant: Remember to move your standing orders as well.
      - user: done already. now I need to learn some Portuguese before a conference in Recife
      - assistant: Twenty minutes a day with a podcast for beginners will get you through small talk.
      - user: what size of tent should I get for two adults and a child?
      - assistant: One that is sold for four people, so that the bags fit in.
      - user: thanks, that's all
  - user: club
    day: 2025-01-11
    turns:
      - Wanda: I finally finished the oak bookshelf that I have been building all winter, and it even stands straight.
      - Emeka: Well done! Which finish did you use on it?
      - Wanda: Linseed oil, three coats.
      - Emeka: I spent the weekend at a pottery class and came home with a very crooked teapot.
      - Wanda: Pottery? Was the class any good?
      - Emeka: The teacher was patient, and the studio is right by the canal.
      - Wanda: My favourite book is still Middlemarch, I reread it every winter.
      - Emeka: My favourite book is Moby Dick, although I skip the chapters on rope.
  - user: club
    day: 2025-03-15
    turns:
      - Emeka: We went hiking in the Tatras, and I have never been so cold and so happy at the same time.
      - Wanda: Where did you sleep?
      - Emeka: In a stone hut above the lake.
      - Wanda: And what did you eat up there?
      - Emeka: Mostly cabbage soup and chocolate.
      - Wanda: I joined a choir, by the way. Singing with forty people is wonderful.
      - Emeka: A choir! Good for you.
      - Wanda: I joined the choir two weeks ago, on a whim.
  - user: club
    day: 2025-05-17
    turns:
      - Wanda: We had a wedding in the family, my cousin married a beekeeper in a barn near Lublin.
      - Emeka: Lovely. What did you eat?
      - Wanda: Mostly dumplings and honey cake.
      - Emeka: And where did you sleep?
      - Wanda: In a caravan behind the orchard.
      - Emeka: Wanda, your garden tomatoes?
      - Wanda: Eaten by slugs, every single plant, so this year I am growing beans and courgettes in raised beds instead.
      - Emeka: I sold my motorbike to pay for a new kiln.
  - user: pals
    day: 2025-02-09
    turns:
      - Ruth: We are back from our honeymoon, and I already miss waking up without an alarm.
      - Kofi: Welcome home! Tell me everything.
      - Ruth: The flight was late, of course.
      - Kofi: It always is.
      - Ruth: The hotel had a pool on the roof.
      - Kofi: I am jealous.
      - Ruth: Dinner was grilled swordfish almost every night.
      - Kofi: Meanwhile I bought a second-hand accordion at the flea market.
      - Kofi: On our own honeymoon we needed an alarm for waking up, because I had booked tours.
      - Ruth: My brother repaired the boiler while we were away.
      - Kofi: I passed the exam for my sailing licence, and I am very proud of the sailing licence.
  - user: pals
    day: 2025-04-13
    turns:
      - Ruth: I am back from the dental congress, and my head is still spinning from all the talks.
      - Kofi: Was it worth the trip?
      - Ruth: Mostly, although the train was packed.
      - Kofi: It always is.
      - Ruth: The hotel had a sauna in the cellar.
      - Kofi: Not bad at all.
      - Ruth: Dinner was a cold buffet almost every night.
      - Kofi: Meanwhile I bought a second-hand telescope at the flea market.
      - Ruth: Our landlord is going to repaint the stairs on 20 May.
      - Kofi: I once fell asleep during the talks at a dental congress, and I snored.
      - Kofi: That exam was last Friday, by the way, the one for sailing.
  - user: pals
    day: 2025-06-15
    turns:
      - Kofi: I have started to keep chickens, and the six of them have taken over the whole yard.
      - Ruth: Chickens? You keep chickens?
      - Kofi: They are noisy.
      - Ruth: Our landlord is going to repaint the stairs, he says.
      - Kofi: And your allotment?
      - Ruth: The allotment is a jungle, I have not pulled a single weed since spring and the brambles are winning.
      - Kofi: Poor allotment.
      - Ruth: What is your new neighbour like?
      - Kofi: Quiet, a retired judge.
      - Ruth: I have started to keep a diary, too.
      - Kofi: I have started to keep chickens in a proper coop, at least.
  # Wim's assistant answers at length.
  - user: wim
    day: 2025-03-02
    turns:
      - user: Before we start on anything else, you should know that I am allergic to bee stings and always carry an injector.
      - assistant: Thank you for telling me.
      - user: Plan a cycling week along the river
      - assistant: |
          ## The route
          - Monday: a flat start through the orchards, with lunch at the old mill and an early stop to check the saddles.
          - Tuesday: the longest stage, mostly on the dyke, where the wind tends to turn against you after noon.
          - Wednesday: a short morning, then the castle, its gardens, and a swim if the weather holds.
          - Thursday: two climbs through the vineyards, and a long descent on gravel, so check your brakes first.
          - Friday: back on the towpath, past the locks and the brickworks, to the station.

          ## Luggage
          A firm called Pakvelo takes your bags from inn to inn.

          ## Packing
          Take two pairs of shorts, a light rain jacket, spare tubes, a pump, sun cream and a lock. Leave the tent at
          home, since every stage ends in a village with rooms. Shops close early, so buy your picnic in the morning.
          Water is no problem, because each churchyard has a tap. Start before nine to avoid the heat and the tractors.
      - user: My cellar smells damp
      - assistant: |
          Damp has several usual causes, and it pays to rule them out in order.
          1. Look at the gutters and downpipes during heavy rain. An overflow soaks the wall from outside.
          2. Tape a square of foil to the wall for two days. Drops on the room's side point to condensation.
          3. Air the room only when it is colder outside than inside, which in summer means at night.
          4. Move shelves and boxes a hand's width from the walls, and get cardboard off the floor.
          5. Set a dehumidifier to 55 percent, and lead its hose into the drain.
          6. Brush off any white salt while it is dry, and do not seal the bricks with paint.
          7. If the floor is wet after all that, have the drains inspected with a camera before anyone digs.
          Most cellars improve within a month or two. Keep a note of the readings, since a builder will ask for them,
          and take pictures of any stains so that you can tell whether they are growing or fading.
  - user: wim
    day: 2025-05-11
    turns:
      - user: How long does rice keep?
      - assistant: About a day in the fridge.
      - user: Capital of Slovenia?
      - assistant: Ljubljana.
      - user: Convert five miles to kilometres
      - assistant: About eight.
      - user: A word for very tired
      - assistant: Exhausted.
      - user: Who painted The Milkmaid?
      - assistant: Vermeer.
      - user: Boiling time for an egg
      - assistant: Seven minutes.
      - user: Is a tomato a fruit?
      - assistant: To a botanist, it is.
      - user: What is a fathom?
      - assistant: Six feet of water.
      - user: Name a game for two
      - assistant: Backgammon.
      - user: When do the clocks change?
      - assistant: At the end of October.
      - user: Plural of cactus
      - assistant: Cacti.
      - user: How far away is the moon?
      - assistant: A little over a light second.
      - user: What rhymes with silver?
      - assistant: Hardly anything.
      - user: Square root of 169
      - assistant: Thirteen.
      - user: Which planet is the largest?
      - assistant: Jupiter.
      - user: How many keys has a piano?
      - assistant: Eighty-eight.
      - user: Longest river in France
      - assistant: The Loire.
      - user: Does honey go off?
      - assistant: Not if it is sealed.
      - user: Opposite of frugal
      - assistant: Lavish.
      - user: How do owls hunt at night?
      - assistant: Mostly by ear.
  - user: wim
    day: 2025-06-29
    turns:
      - user: The radiator in the attic stays cold at the top while all of the others in the house get hot
      - assistant: Bleed it until water comes, then top up the boiler to one and a half bar.
